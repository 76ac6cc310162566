/** Tests the service map of `shoal ui` in a real browser, with maps of fictitious clusters. */
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import type { ServiceMapView } from '../../../src/cli/service-map/service-map-view.ts'
import { PageServer } from '../../../src/cli/ui/page-server.ts'
import type { PageView } from '../../../src/cli/ui/page-view.ts'
import { Browser } from '../../support/cli/browser.ts'
import { instanceAt, pageOf, rowNamed, STATS } from '../../support/cli/cli-fixtures.ts'
import { edgeOf, fiftyServices, mapOf, trafficOf, vertexOf } from '../../support/cli/map-fixtures.ts'
import { showView } from '../../support/cli/show-view.ts'
import { until } from '../../support/until.ts'

const [WEB, CART, STOCK, MAIL] = ['process:web', 'service:cart', 'service:stock', 'group:mail']
const HEALTHY = mapOf(
  [WEB, CART, STOCK, MAIL].map((id) => vertexOf(id)),
  [edgeOf(WEB, CART), edgeOf(CART, STOCK), edgeOf(CART, MAIL)],
)
const canary = { node: 'stock-9', status: 'running', version: '2.0.0', weight: 5, zone: 'b', meta: '{}', isCause: true }
const TROUBLED = mapOf(
  [
    vertexOf(WEB),
    vertexOf(CART, { verdict: 'waiting', reason: 'waits for stock', stats: trafficOf(12_345, 700) }),
    vertexOf(STOCK, {
      verdict: 'cause',
      reason: 'own work takes 700 ms',
      stats: trafficOf(3, 700, 25),
      methods: [{ name: 'get', stats: null, unfinished: null, isCause: true }],
      instances: [{ ...canary, stats: trafficOf(3, 700, 25) }],
    }),
    vertexOf(MAIL, { backlog: 201 }),
  ],
  HEALTHY.edges,
)

const ERROR = 'last error 3s ago, REMOTE: <img src=x>'

type Box = Record<'left' | 'right' | 'top' | 'bottom', number>

function overlapping(boxes: readonly Box[]): Box[] {
  return boxes.filter((a) =>
    boxes.some((b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom),
  )
}

/** A function for the page. It returns whether text of an element is cut off, or extends beyond the window. */
const IS_CUT_OFF = `(each) => each.checkVisibility() && each.clientWidth > 0 && each.innerText?.trim() &&
  (each.scrollWidth > each.clientWidth + 1 || (!each.closest('#viewport') && each.getBoundingClientRect().right > innerWidth))`
/** An expression for the text of the focused element, if nothing hides that element. */
const VISIBLE_FOCUS = `((each) => ((box) => each !== document.body &&
  each.contains(document.elementFromPoint(box.left + 2, box.top + box.height / 2)) && each.textContent
)(each.getBoundingClientRect()))(document.activeElement)`

function withError(name: string): PageView['services'][number] {
  return { name, mark: 'good', isBuiltIn: false, versions: [], running: [], others: [], lastError: ERROR }
}

describe.skipIf(Browser.isMissing())('the service map with fixture data, in Chromium', () => {
  let server: PageServer
  let page: Browser
  let views = 0
  const all = <T>(selector: string, expression: string) =>
    page.read(`[...document.querySelectorAll('${selector}')].map((each) => ${expression})`) as Promise<T[]>
  const texts = (selector: string) => all<string>(selector, String.raw`each.innerText.replace(/\s+/g, ' ').trim()`)
  const boxes = (selector = '.vertex') => all<Box>(selector, 'each.getBoundingClientRect().toJSON()')
  const enter = () => page.send('Input.dispatchKeyEvent', { type: 'keyDown', key: 'Enter', text: '\r' })
  const resize = (width: number) =>
    page.send('Emulation.setDeviceMetricsOverride', { width, height: 768, deviceScaleFactor: 1, mobile: false })
  const card = (id: string): string => `#vertices [data-key="${id}"] button`

  async function show(map: ServiceMapView, services: PageView['services'] = [], rest = pageOf({})): Promise<void> {
    const cluster = `view-${++views}`
    showView(server, { ...rest, cluster, map, services })
    await until('the page has drawn it', async () => (await texts('#cluster'))?.[0] === cluster, { within: 60_000 })
  }

  beforeAll(async () => {
    server = await PageServer.open()
    page = await Browser.open('about:blank')
  })

  // The page remembers idle vertices, so each test loads it again.
  beforeEach(async () => {
    server.show(JSON.stringify(pageOf({})))
    await resize(1_366)
    await page.send('Page.navigate', { url: server.url })
  })

  afterAll(async () => {
    await page?.close()
    await server?.close()
  })

  it('gives no verdict on a service whose only call has failed', async () => {
    await show(mapOf([vertexOf(CART, { isUndecided: true, stats: trafficOf(0.1, 4, 100) })], []))
    expect(await texts(card(CART))).toEqual([expect.stringMatching(/100% .* too few calls for a verdict$/)])
    expect(await texts('#map-summary')).toEqual(['Some calls have failed, but too few for a verdict.'])
    expect(await all('#vertices > *', 'each.dataset.mark')).toEqual(['off'])
  })

  it('distinguishes the cause from a waiting service by words and by outline', async () => {
    await show(TROUBLED)
    expect(await texts(card(STOCK))).toEqual(['stock CAUSE 3/s 25% 1.4 s get(): own work takes 700 ms'])
    expect(await texts(card(CART))).toEqual(['cart waiting 12K/s 0% 1.4 s waits for stock'])
    expect(await all(`${card(CART)}, ${card(STOCK)}`, 'getComputedStyle(each).borderStyle')).toEqual([
      'dashed',
      'solid',
    ])
    expect(await texts('#findings button')).toEqual(['Cause: stock get(): own work takes 700 ms'])
  })

  it('shows the worst card in the tiles, and a node with little free memory in the headline', async () => {
    const stats = { ...trafficOf(20, 700), refusedPercent: 52 }
    const rows = [{ ...rowNamed('cart-1'), stats: { ...STATS, memoryUsed: 0.94 } }]
    await show(mapOf([vertexOf(CART), vertexOf(STOCK, { stats })], []), [], pageOf({ rows }))
    expect(await texts('#failed dd, #p99 dd')).toEqual(['52%', 'stock', '1.4 s', 'stock'])
    expect(await texts('#memory-warning')).toEqual(['Memory use is 94% on cart-1.'])
  })

  it('shows three causes with long reasons in full', async () => {
    const reason = 'refuses 52% of calls, most of which come from clients; own work takes at least 2500 ms'
    const causes = [CART, STOCK, MAIL].map((id) => vertexOf(id, { verdict: 'cause', reason }))
    await show(mapOf(causes, []))
    expect(await all('#findings button', 'each.scrollWidth - each.clientWidth')).toEqual([0, 0, 0])
  })

  it('names a service that has lost an instance, although its other instances are healthy', async () => {
    const others = [{ node: 'cart-3', status: 'lost', mark: 'bad' as const }]
    await show(HEALTHY, [{ name: 'cart', mark: 'odd', isBuiltIn: false, versions: [], running: [], others }])
    expect(await texts('#findings button')).toEqual(['Warning: cart lost its instance on cart-3'])
  })

  it('lists a failing service before three slow services, which look milder, and shows its error as text', async () => {
    const slow = ['a', 'b', 'c'].map((name, index) =>
      vertexOf(`service:${name}`, { verdict: 'cause', isOnlySlow: true, causeRank: 3 - index }),
    )
    await show(mapOf([...slow, vertexOf(STOCK, { verdict: 'cause', reason: '100% fail' })], []), [withError('stock')])
    expect(await texts('#findings button')).toEqual(['Cause: stock 100% fail', 'Slow: c', 'Slow: b'])
    expect(await texts('.vertex .badge')).toEqual(['SLOW', 'SLOW', 'SLOW', 'CAUSE'])
    const fills = await all('.vertex', 'getComputedStyle(each).backgroundColor')
    expect(fills[0]).not.toBe(fills[3])
    expect(await texts('#last-error, .history')).toEqual([`stock: ${ERROR}`, ERROR])
  })

  it('names a service that has recovered before the caller that passed its errors on', async () => {
    await show(HEALTHY, [withError('cart'), withError('stock')])
    expect(await texts('#findings button')).toEqual(['Earlier: stock had errors', 'Earlier: cart had errors'])
    await all(card(CART), 'each.click()')
    expect(await texts('#details-error')).toEqual([`cart: ${ERROR}`])
  })

  it('does not explain a current problem by an old error', async () => {
    const old = ['cart', 'stock', 'search'].map((name) => ({ ...withError(name), isErrorOld: true }))
    await show(mapOf([...TROUBLED.vertices, vertexOf('service:search')], TROUBLED.edges), old)
    expect(await texts('#findings button, #last-error')).toEqual(['Cause: stock get(): own work takes 700 ms', ''])
    expect(await texts('#services .cause')).toEqual(['waits for stock', 'get(): own work takes 700 ms', ''])
    expect(await texts('#services .history')).toEqual([ERROR, '', ERROR])
    await show(HEALTHY, old)
    expect(await texts('#last-error')).toEqual([`stock: ${ERROR}`])
  })

  it('names the problems of nodes above a map whose services are healthy', async () => {
    await show(HEALTHY, [], pageOf({ rows: [rowNamed('a')] }))
    expect(await texts('#map-summary')).toEqual(['No service is slow or failing.'])
    const rows = [rowNamed('a'), rowNamed('b', { p99Ms: 3_000 }), rowNamed('c', {}, 'suspect')]
    await show(HEALTHY, [], pageOf({ rows }))
    expect(await texts('#map-summary')).toEqual(['2 nodes with problems: c (suspect), b (p99 3000 ms).'])
  })

  it('shows running and waiting calls, and calls a service idle only if it has neither', async () => {
    const stats = trafficOf(0, 0)
    const unfinished = { running: 4, oldestMs: 185_000, waiting: 110 }
    const methods = [{ name: 'get', stats, unfinished, isCause: false }]
    const vertices = [
      vertexOf(MAIL, { stats, unfinished: { running: 0, oldestMs: null, waiting: 7 } }),
      vertexOf(CART, { stats }),
      vertexOf(STOCK, { stats, unfinished, methods }),
    ]
    await show(mapOf(vertices, []))
    expect(await texts('.vertex')).toEqual([
      'mail 0/s group, 2 members 7 waiting',
      'cart idle 2 instances',
      'stock 0/s 2 instances 4 running (3 min), 110 waiting',
    ])
    await all(card(STOCK), 'each.click()')
    expect(await texts('#methods :is(.running, .oldest, .waiting)')).toEqual(['4', '3 min', '110'])
  })

  it('does not count the refusals of a busy pool as failures until its callers fail', async () => {
    const unfinished = { running: 10, oldestMs: 9_000, waiting: 0 }
    const vertices = [
      vertexOf(CART, { verdict: 'waiting', reason: 'waits for stock', unfinished }),
      vertexOf(STOCK, { verdict: 'cause', isOnlySlow: true, stats: { ...trafficOf(20, 700), refusedPercent: 96 } }),
    ]
    await show(mapOf(vertices, [edgeOf(CART, STOCK)]))
    expect(await texts(`${card(STOCK)} .failed, #failed .value`)).toEqual(['0%', '0%'])
    expect(await texts(`${card(CART)} .reason`)).toEqual(['waits for stock 10 running (9 s)'])
    await show(mapOf(vertices, [edgeOf(CART, STOCK, { stats: trafficOf(20, 700, 30) })]))
    expect(await texts(`${card(STOCK)} .failed, #failed .value`)).toEqual(['96%', '96%'])
  })

  it('shows the meta of each instance as text, and marks a meta that has not arrived', async () => {
    const metas = ['{"os":"<img src=x>"}', null]
    const instances = metas.map((meta, index) => ({ ...canary, node: `stock-${index}`, stats: null, meta }))
    await show(mapOf([vertexOf(STOCK, { instances })], []))
    await all(card(STOCK), 'each.click()')
    expect(await all('#instances .meta', 'each.checkVisibility() && each.textContent')).toEqual([
      metas[0],
      'not received',
    ])
  })

  it.each([99_999, 999_000_000])('draws no chart over a label at %i calls per second', async (callsPerSecond) => {
    await show(HEALTHY, [], pageOf({ rows: [rowNamed('payments-7d9f8c6b5-ur56q', { callsPerSecond })] }))
    const textBox = '((range) => (range.selectNodeContents(each), range.getBoundingClientRect().toJSON()))(new Range())'
    const labels = await all<Box>('#totals :is(dt, .value), #nodes :is(.state, .troubles, .calls)', textBox)
    const charts = await boxes('.trend')
    expect(charts.filter(({ left, right }) => right - left > 50)).toHaveLength(2)
    expect(overlapping([...charts, ...labels]).filter((box) => charts.includes(box))).toEqual([])
  })

  it('keeps the labels of crossing edges apart, and shows the label of the failing edge', async () => {
    const ids = [...'abcdefgh'].map((name) => `service:${name}`)
    const links = ids.slice(0, 4).flatMap((from) => ids.slice(4).map((to) => edgeOf(from, to)))
    links[13] = { ...links[13]!, isAffected: true, stats: trafficOf(20, 4, 100) }
    await show(
      mapOf(
        ids.map((id) => vertexOf(id)),
        links,
      ),
    )
    const visible = '#edge-labels > :not([style*=hidden])'
    expect(await texts(visible)).toContain('20/s 8 ms 100% fail')
    expect((await boxes(visible)).length).toBeGreaterThanOrEqual(12)
    expect(overlapping(await boxes(`.vertex, ${visible}`))).toEqual([])
  })

  it('keeps its layout while the stats change and while traffic pauses', async () => {
    await show(HEALTHY)
    const before = await boxes()
    await show(TROUBLED)
    expect(await boxes()).toEqual(before)
    await show(mapOf(HEALTHY.vertices.slice(1), []))
    expect(await boxes()).toEqual(before)
    expect(await texts('#edge-labels > *')).toEqual(['0/s', '0/s', '0/s'])
  })

  it('opens the instances of a service and the backlog of a group by keyboard', async () => {
    await show(TROUBLED)
    expect(await all('.vertex[tabindex="0"]', 'each.focus() ?? each.parentElement.dataset.key')).toEqual([WEB])
    const [mail, stock] = await all<number>(`${card(MAIL)}, ${card(STOCK)}`, 'each.getBoundingClientRect().top')
    const [toStock, toMail] = stock! < mail! ? ['ArrowUp', 'ArrowDown'] : ['ArrowDown', 'ArrowUp']
    await page.press('ArrowRight')
    expect(await page.read('document.activeElement.parentElement.dataset.key')).toBe(CART)
    for (const key of ['ArrowRight', toStock]) await page.press(key)
    await enter()
    expect(await texts('#methods .name')).toEqual(['get'])
    expect(await texts('#instances tr')).toEqual(['stock-9 CAUSE running 2.0.0 5 b 3/s 25% 0% 700 ms 1.4 s 700 ms'])
    await show(TROUBLED)
    await page.press(toMail)
    await enter()
    expect(await texts('#details-kind')).toEqual(['consumer group, 2 members, backlog of 201 events'])
    expect(await texts('#instances .name')).toEqual(['mail-1', 'mail-2'])
    await page.press('Escape')
    expect(await all('#details', 'each.checkVisibility()')).toEqual([false])
  })

  it('draws a cycle, and shows names that look like markup as text', async () => {
    const names = ['<img src=x>', '__proto__']
    const [a, b] = names.map((name) => `service:${name}`) as [string, string]
    await show(mapOf([vertexOf(a), vertexOf(b)], [edgeOf(a, b), edgeOf(b, a)]))
    expect(await texts('.vertex .name')).toEqual(names)
    expect(await all('#edges path', 'each.getTotalLength() > 0')).toEqual([true, true])
  })

  it('counts the findings that the headline leaves out, whatever their kind', async () => {
    const restarted = ['a', 'b', 'c', 'd'].map((name) => ({ ...withError(name), restarts: 'api: 1 restart' }))
    const vertices = restarted.map(({ name }) => vertexOf(`service:${name}`))
    await show(mapOf([...vertices, vertexOf(STOCK, { verdict: 'cause', isOnlySlow: true })], []), restarted)
    expect(await texts('#findings button')).toHaveLength(3)
    expect(await texts('#map-summary')).toEqual(['2 more findings'])
  })

  it('names the cause in the tiles and not its callers, even if the cause has no stats', async () => {
    const callers = [WEB, CART].map((id) => vertexOf(id, { verdict: 'waiting', stats: trafficOf(20, 900, 100) }))
    const rest = pageOf({ rows: [rowNamed('cart-1', { failedPerSecond: 100, p99Ms: 5_000 })] })
    const stock = vertexOf(STOCK, { verdict: 'cause', stats: trafficOf(20, 700, 60) })
    await show({ ...mapOf([...callers, stock], HEALTHY.edges.slice(0, 2)), nodesWithoutTraffic: 1 }, [], rest)
    expect(await texts('#failed dd, #p99 dd')).toEqual(['60%', 'stock', '1.4 s', 'stock'])
    const calls = edgeOf(CART, STOCK, { stats: trafficOf(20, 500, 100) })
    await show(mapOf([...callers, { ...stock, verdict: 'absent', stats: null }], [calls]), [], rest)
    expect(await texts('#failed dd, #p99 dd')).toEqual(['100%', 'calls to stock', '1 s', 'calls to stock'])
  })

  it('shows every card of a small map without scrolling', async () => {
    await resize(1_280)
    const services = Array.from({ length: 7 }, (_, at) => `service:stock-${at}`)
    await show(
      mapOf(
        [WEB, ...services].map((id) => vertexOf(id)),
        services.map((id) => edgeOf(WEB, id)),
      ),
    )
    expect(await all('#viewport', 'each.scrollHeight - each.clientHeight')).toEqual([0])
  })

  it('shows an idle service without a running instance as down', async () => {
    const rest = pageOf({ instances: [instanceAt('a', 'cart', 'stopped')] })
    await show(rest.map, rest.services)
    await all(card(CART), 'each.click()')
    expect(await texts('.vertex .badge, #details-verdict, #services .state')).toEqual(['DOWN', 'down', 'down'])
  })

  it('shows no live node and the age of every section while the cluster does not answer', async () => {
    const rows = ['a', 'b'].map((name) => ({ ...rowNamed(name), stats: undefined, missing: 'CONNECTION_LOST' }))
    const rest = pageOf({ rows, instances: [instanceAt('a', 'cart')], isStale: true })
    await show(HEALTHY, rest.services, { ...rest, lost: 'no node answers', ageMs: 35_000 })
    expect(await texts('#status, #map-summary, #alive dd, #services .state')).toEqual([
      'out of date for 35 s: no node answers',
      'The current state of the services is unknown.',
      '0 of 2',
      'no answer from 2',
      'unknown',
    ])
    const ages = async () => [
      ...new Set(await all('main :is(h2, dt):not(#alive *)', 'getComputedStyle(each, "::after").content')),
    ]
    expect(await ages()).toEqual(['"as of 35 s ago"'])
    await show(HEALTHY)
    expect(await ages()).toEqual(['none'])
  })

  it('covers the page and never connects again once the command has stopped', async () => {
    const own = await PageServer.open()
    onTestFinished(() => own.close())
    const source =
      'globalThis.EventSource = class extends EventSource { constructor(url) { globalThis.source = super(url) } }'
    await page.send('Page.enable', {})
    const { identifier } = await page.send('Page.addScriptToEvaluateOnNewDocument', { source })
    onTestFinished(async () => void (await page.send('Page.removeScriptToEvaluateOnNewDocument', { identifier })))
    own.show(JSON.stringify({ ...pageOf({}), cluster: 'stops' }))
    await page.send('Page.navigate', { url: own.url })
    await until('the page has drawn it', async () => (await texts('#cluster'))?.[0] === 'stops', { within: 60_000 })
    await own.close()
    await until('the page has noticed', async () =>
      /has stopped/.test(String(await all('#status', 'each.textContent'))),
    )
    // A source that is still connecting would send the token to the next owner of the port.
    expect(await page.read('source.readyState === EventSource.CLOSED')).toBe(true)
    await page.press('Escape')
    expect(await texts(':modal')).toEqual([expect.stringMatching(/for \d+ s .* open its new address/)])
  })

  it.each([390, 1_280])('shows long errors, names and figures in full at a width of %i pixels', async (width) => {
    await resize(width)
    const names = ['customer-notification-email', 'customer-notification-sms']
    const nodes = ['a', 'b'].map((zone) => `notifications-eu-west-1${zone}-7d9f8c6b5-ur56q`)
    const stats = trafficOf(20, 700, 100)
    const methods = [{ name: 'sendOrderConfirmationWithInvoice', stats, unfinished: null, isCause: true }]
    const instances = nodes.map((node) => ({ ...canary, node, stats }))
    const lastError = `last error 3s ago, REMOTE: ${'violates_constraint_'.repeat(10)}\nDETAIL: no such customer`
    const rows = nodes.map((node) => rowNamed(node, { failedPerSecond: 50, p99Ms: 3_000, loopLagMs: 2_000 }))
    await show(
      mapOf(
        names.map((name) =>
          vertexOf(`service:${name}`, { verdict: 'cause', reason: '100% fail', stats, methods, instances }),
        ),
        [],
      ),
      names.map((name) => ({ ...withError(name), running: nodes, lastError })),
      pageOf({ rows }),
    )
    await all(card(`service:${names[0]}`), 'each.click()')
    expect(
      await page.read(
        `[...document.querySelectorAll('body *:not(#viewport, #viewport > *, #edges, #vertices, #vertices > *, th, th *)')].filter(${IS_CUT_OFF}).map((each) => each.id || each.className)`,
      ),
    ).toEqual([])
    expect(
      await all('#last-error, #details-error, .history', 'each.innerText.endsWith("_\\nDETAIL: no such customer")'),
    ).toEqual([true, true, true, true])
    const hiddenPixels =
      'each.focus({ focusVisible: true }) ?? ((error) => error.scrollHeight - error.clientHeight)(each.parentElement.querySelector(".history"))'
    expect(await all('#services button', hiddenPixels)).toEqual([0, 0])
    expect(await texts('#lag .note, #services li:first-child .where')).toEqual([nodes[0], nodes.join(', ')])
    expect(await texts('#nodes tr:first-child .troubles')).toEqual(['50% fail, stalled 2000 ms, p99 3000 ms'])
    expect(await all('.groups th:not(.wide), #methods .badge', 'each.checkVisibility()')).toEqual([true, true, true])
    if (width === 390)
      expect(await all('#methods .failed', 'getComputedStyle(each, "::before").content')).toEqual(['"Failed"'])
  })

  it.each([3, 20])('covers no long name with a badge or another card, on a map of %i services', async (length) => {
    const ids = Array.from(
      { length },
      (_, index) => `service:${'customer-notification-'.repeat(1 + (index % 3))}${index}`,
    )
    await show(
      mapOf(
        ids.map((id) => vertexOf(id, { verdict: 'waiting', reason: `waits for ${id}` })),
        [],
      ),
    )
    expect(await all('.vertex .name', 'each.scrollWidth - each.clientWidth')).toEqual(ids.map(() => 0))
    expect(overlapping(await boxes('.vertex :is(.name, .badge)'))).toEqual([])
    expect(overlapping(await boxes())).toEqual([])
  })

  it('finds a service by the text of its error', async () => {
    await show(HEALTHY, [withError('cart'), { ...withError('stock'), lastError: 'سفارش\u200cها not found' }])
    await page.press('/')
    await page.send('Input.insertText', { text: 'سفارش\u200cها' })
    expect(await texts('#services .name')).toEqual(['stock'])
  })

  it.each([390, 1_280])(
    'keeps the focus in view when Esc clears the filter, at a width of %i pixels',
    async (width) => {
      await resize(width)
      const rows = Array.from({ length: 30 }, (_, index) => rowNamed(`node-${index}`))
      const rest = pageOf({ rows, instances: rows.map(({ name }, index) => instanceAt(name, `service-${index}`)) })
      await show(HEALTHY, rest.services, rest)
      for (const [name, afterEscape] of [
        ['service-29', 'service-29'],
        ['node-29', 'Name'],
      ]) {
        await all(`[data-key=${name}] button`, 'each.focus()')
        await enter()
        expect(await page.read(VISIBLE_FOCUS)).toBe(name)
        await page.press('Escape')
        expect(await page.read(VISIBLE_FOCUS)).toBe(afterEscape)
      }
      await all('[data-key=service-29] button', 'each.focus()')
      await show(HEALTHY, rest.services.slice(0, 29), rest)
      expect(await page.read(VISIBLE_FOCUS)).toBe('service-0')
    },
  )

  const { vertices, edges } = fiftyServices()
  it.each([
    ['in five tiers', edges],
    ['that one process calls', vertices.slice(1).map(({ id }) => edgeOf(WEB, id))],
    ['without traffic', []],
  ])('fits 50 services %s on a laptop screen without overlaps', async (_shape, links) => {
    await show(mapOf(vertices, links))
    const found = await boxes()
    expect(found).toHaveLength(51)
    expect(
      found.filter(({ left, right, top, bottom }) => left < 0 || top < 0 || right > 1_366 || bottom > 768),
    ).toEqual([])
    expect(overlapping(found)).toEqual([])
  })
})
