/**
 * The script of the `shoal ui` page. It renders each view of the cluster that the server sends. Names come from the
 * network, so they are only ever inserted as text.
 *
 * @import { EventView, Gauge, Mark, NodeView, PageView, ServiceView, Trend } from './page-view.js'
 *
 * @typedef {object} Item One row of a list. Each key of `texts` is the class of an element in the list's template.
 * @property {string} key
 * @property {Mark} mark
 * @property {Readonly<Record<string, string>>} texts
 * @property {Readonly<Record<string, Mark | undefined>>} [marks] The severity of each element, keyed like `texts`.
 * @property {Readonly<Record<string, string>>} [titles] Tooltips with the full text of truncated elements.
 * @property {Trend} [trend]
 */

/** The server sends a view every second. After this long without a view, the page is marked as stale. */
const STALE_MS = 3_500
/** Rows that are sorted by a gauge are reordered at most this often. */
const ORDER_MS = 5_000
/** @type {readonly Gauge[]} */
const PERCENT_GAUGES = ['failed', 'madeFailed', 'busy', 'memoryUsed']
const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const SHORT = new Intl.NumberFormat('en', { notation: 'compact' })
const NAMES = new Intl.Collator('en', { numeric: true })
/** @type {readonly Gauge[]} */
const GAUGES = [...PERCENT_GAUGES, 'calls', 'refused', 'running', 'p50', 'p99', 'made', 'madeP99', 'lag', 'memory']
const LIVES = ['lives', 'died', 'gone']

/** @type {PageView | undefined} */
let view
/** @type {ReturnType<typeof setTimeout> | undefined} */
let watchdog
let sorting = { column: 'state', isReversed: false }
/**
 * The position of each node in the table, and when it was computed.
 * @type {{ positions: Map<string, number>, at: number }}
 */
let order = { positions: new Map(), at: 0 }
/** Whether the user has unfolded the former members, and shoal's own services. */
const expanded = { nodes: false, services: false }
/** Tracked with pointer events, because `:hover` sticks after a tap on a touch screen. */
let isMouseOnRows = false

/** @param {string} id */
function byId(id) {
  const element = document.getElementById(id)
  if (element === null) throw new Error(`the page has no #${id}`)
  return element
}

const filter = /** @type {HTMLInputElement} */ (byId('filter'))

/**
 * Skips unchanged text, so that a text selection survives a redraw.
 * @param {Element | null} element @param {string} text
 */
function setText(element, text) {
  if (element !== null && element.textContent !== text) element.textContent = text
}

/** @param {Element | null} element @param {string} name @param {string | undefined} value */
function setAttribute(element, name, value) {
  if (value === undefined) element?.removeAttribute(name)
  else if (element?.getAttribute(name) !== value) element?.setAttribute(name, value)
}

/**
 * Updates a list in place. The element of each key is reused, so that it keeps the focus.
 * @param {string} id @param {readonly Item[]} items
 */
function drawList(id, items) {
  const list = byId(id)
  const template = /** @type {HTMLTemplateElement} */ (byId(`${id}-item`))
  const former = new Map([...list.children].map((child) => [child.getAttribute('data-key'), child]))
  for (const { key } of items) former.delete(key)
  for (const child of former.values()) child.remove()
  const kept = new Map([...list.children].map((child) => [child.getAttribute('data-key'), child]))
  const focused = document.activeElement
  items.forEach(({ key, mark, texts, marks = {}, titles = {}, trend }, index) => {
    const made = kept.get(key) ?? template.content.firstElementChild?.cloneNode(true)
    const element = /** @type {Element} */ (made)
    setAttribute(element, 'data-key', key)
    setAttribute(element, 'data-mark', mark)
    for (const [name, text] of Object.entries(texts)) {
      const part = element.querySelector(`.${name}`)
      setText(part, text)
      setAttribute(part, 'data-high', marks[name])
      setAttribute(part, 'title', titles[name])
    }
    if (trend !== undefined) drawTrend(element, trend)
    if (list.children[index] !== element) list.insertBefore(element, list.children[index] ?? null)
    // The list is a single tab stop, and the arrow keys move between its rows.
    setAttribute(element.querySelector('button'), 'tabindex', index === 0 ? '0' : '-1')
  })
  // Moving a row in the DOM drops its focus, so the focus is restored.
  if (focused instanceof HTMLElement && list.contains(focused)) focused.focus({ preventScroll: true })
}

/** @param {number | null | undefined} value */
function formatNumber(value) {
  if (value === null || value === undefined) return '–'
  if (value >= 1e5) return SHORT.format(value)
  if (value >= 100 || Number.isInteger(value)) return WHOLE.format(value)
  return value.toFixed(value >= 10 ? 1 : 2)
}

/** @param {Gauge} gauge @param {number | null | undefined} value */
function formatGauge(gauge, value) {
  if (value === null || value === undefined) return '–'
  if (gauge === 'memory')
    return value < 1e9 ? `${Math.round(value / 2 ** 20)} MB` : `${(value / 2 ** 30).toFixed(1)} GB`
  if (!PERCENT_GAUGES.includes(gauge)) return formatNumber(value)
  return value > 0 && value < 1 ? '<1%' : `${Math.round(value)}%`
}

/**
 * Draws a sparkline. Each has its own scale, which starts at zero.
 * @param {Element} parent @param {Trend} trend
 */
function drawTrend(parent, { calls, failed }) {
  const top = Math.max(1, ...calls.map((value) => value ?? 0))
  /** @param {Trend['calls']} values */
  const pathOf = (values) =>
    values
      .map((value, x) => {
        if (value === null) return ''
        const point = `${x},${(19 - 18 * Math.min(1, value / top)).toFixed(1)}`
        return (values[x - 1] ?? null) === null ? `M${point}h0` : `L${point}`
      })
      .join('')
  const [line = null, failures = null] = parent.querySelectorAll('.trend path')
  setAttribute(line, 'd', pathOf(calls))
  setAttribute(
    failures,
    'd',
    pathOf(failed.map((value, x) => (value || failed[x - 1] || failed[x + 1] ? value : null))),
  )
}

/**
 * Returns the filter predicate. It matches exactly if the filter is a node or service name, and otherwise by substring.
 * @param {PageView} shown
 */
function matcher({ nodes, services }) {
  const wanted = filter.value.trim().toLowerCase()
  const isName = [...nodes, ...services].some(({ name }) => name.toLowerCase() === wanted)
  /** @param {readonly string[]} texts */
  return (texts) => texts.some((text) => (isName ? text.toLowerCase() === wanted : text.toLowerCase().includes(wanted)))
}

/**
 * Sorts by the selected column, with the highest value first. Live nodes always stay above dead nodes.
 * @param {readonly NodeView[]} nodes
 */
function sorted(nodes) {
  const { column, isReversed } = sorting
  /**
   * The server sends nodes sorted by severity, so the index is the key for the state column.
   * @param {NodeView} node @param {number} index
   */
  const sizeOf = ({ figures, upMs }, index) =>
    column === 'state' ? -index : column === 'up' ? upMs : (figures?.[/** @type {Gauge} */ (column)] ?? null)
  const sign = isReversed ? -1 : 1
  return nodes
    .map((node, index) => ({ ...node, size: sizeOf(node, index) }))
    .sort(
      (a, b) =>
        LIVES.indexOf(a.life) - LIVES.indexOf(b.life) ||
        Number(a.size === null) - Number(b.size === null) ||
        sign * ((b.size ?? 0) - (a.size ?? 0)) ||
        (column === 'name' ? sign : 1) * NAMES.compare(a.name, b.name),
    )
}

/** Whether the mouse or the keyboard focus is on the table, in which case rows must not move. */
function isPointedAt() {
  return isMouseOnRows || byId('nodes').querySelector(':focus-visible') !== null
}

/** @param {readonly NodeView[]} nodes */
function inOrder(nodes) {
  const isDue = sorting.column === 'state' || performance.now() - order.at >= ORDER_MS
  const isNew = order.positions.size === 0
  if (isNew || (isDue && !isPointedAt()))
    order = { positions: new Map(sorted(nodes).map(({ name }, index) => [name, index])), at: performance.now() }
  /** New nodes go below the live nodes until the next sort. @param {NodeView} node */
  const positionOf = ({ name }) => order.positions.get(name) ?? last + 0.5
  const live = nodes.filter(({ life }) => life === 'lives')
  const last = Math.max(-1, ...live.map(({ name }) => order.positions.get(name) ?? -1))
  return [...nodes].sort((a, b) => positionOf(a) - positionOf(b))
}

/** @param {NodeView} node @returns {Item} */
function nodeItem({ name, mark, state, troubles, tags, up, figures, marks, address, trend }) {
  const readings = GAUGES.map((gauge) => [gauge, formatGauge(gauge, figures?.[gauge])])
  return {
    ...{ key: name, mark, marks, trend },
    titles: { troubles: troubles.join(', '), tags: tags.join(' ') },
    texts: {
      ...{ name, state, address, tags: tags.join(' '), up: up ?? '–', troubles: firstOf(troubles) },
      ...Object.fromEntries(readings),
      ...((figures?.memoryUsed ?? null) === null ? { memoryUsed: '' } : {}),
    },
  }
}

/** @param {readonly string[]} texts */
function firstOf([first = '', ...others]) {
  return others.length === 0 ? first : `${first} +${others.length}`
}

/**
 * Truncates in the middle, because the nodes of a deployment share a prefix and differ in their suffix.
 * @param {string} name
 */
function shortName(name) {
  const letters = [...name]
  return letters.length <= 15 ? name : `${letters.slice(0, 8).join('')}…${letters.slice(-5).join('')}`
}

/** @param {ServiceView} service @returns {Item} */
function serviceItem({ name, mark, versions, running, others }) {
  const all = new Set([...running, ...others.map(({ node }) => node)]).size
  /** @param {Mark} wanted */
  const linesFor = (wanted) => {
    const lines = others
      .filter((other) => other.mark === wanted)
      .map(({ node, status }) => `${shortName(node)}: ${status}`)
    return lines.length <= 3 ? lines : [...lines.slice(0, 2), `and ${lines.length - 2} more`]
  }
  const healthy = running.filter((node) => !others.some((other) => other.node === node))
  const share = running.length === all ? `on ${all}` : `on ${running.length} of ${all}`
  return {
    ...{ key: name, mark, titles: { where: healthy.join(', ') } },
    texts: {
      ...{ name, versions: versions.join(', '), state: running.length === 0 ? 'not running' : share },
      ...{ missing: linesFor('bad').join('\n'), ailing: linesFor('odd').join('\n') },
      where: [...linesFor('off'), ...healthy.map(shortName)].join(', '),
    },
  }
}

/** @param {EventView} event @returns {Item} */
function eventItem({ id, at, mark, name, what, detail }) {
  return { key: String(id), mark, texts: { name, detail, state: what, time: new Date(at).toTimeString().slice(0, 8) } }
}

/** @param {string} id @param {{ value: string, note: string, mark?: Mark | undefined }} total */
function drawTotal(id, { value, note, mark }) {
  setText(byId(id).querySelector('.value'), value)
  setText(byId(id).querySelector('.note'), note)
  setAttribute(byId(id).querySelector('.value'), 'data-high', mark)
}

/** @param {PageView} shown */
function drawTotals({ nodes, trend }) {
  const living = nodes.filter(({ life }) => life === 'lives')
  const died = nodes.filter(({ life }) => life === 'died').map(({ name }) => name)
  const unhealthy = living.filter(({ mark }) => mark === 'bad' || mark === 'odd').length
  const others = unhealthy > 0 ? `${unhealthy} with problems` : ''
  drawTotal('alive', {
    value: died.length === 0 ? String(living.length) : `${living.length} of ${living.length + died.length}`,
    note: died.length === 0 ? others : `${died.length} died: ${died.map(shortName).join(', ')}`,
    mark: died.length === 0 ? undefined : 'bad',
  })
  const figures = living.flatMap((node) => node.figures ?? [])
  const calls = figures.reduce((sum, each) => sum + (each.calls ?? 0), 0)
  drawTotal('calls', { value: figures.length === 0 ? '–' : formatNumber(calls), note: '' })
  drawTrend(byId('calls'), trend)
  for (const gauge of /** @type {const} */ (['failed', 'p99', 'lag', 'memoryUsed'])) {
    const [worst] = living
      .flatMap(({ name, marks, figures }) => {
        const value = figures?.[gauge] ?? null
        return value === null ? [] : { name, value, mark: marks[gauge] }
      })
      .sort((a, b) => b.value - a.value)
    if (worst === undefined) drawTotal(gauge, { value: '–', note: '' })
    else {
      const time = worst.value < 1_000 ? `${formatNumber(worst.value)} ms` : `${(worst.value / 1_000).toFixed(1)} s`
      const value = PERCENT_GAUGES.includes(gauge) ? formatGauge(gauge, worst.value) : time
      drawTotal(gauge, { value, note: worst.value === 0 ? '' : shortName(worst.name), mark: worst.mark })
    }
  }
}

/** @param {readonly NodeView[]} nodes The nodes that match the filter. */
function drawNodes(nodes) {
  const count = (/** @type {(node: NodeView) => boolean} */ test) => nodes.filter(test).length
  const isFiltered = filter.value.trim() !== ''
  // While the user points at the table, a row stays visible even if its node leaves.
  const held = new Set(isPointedAt() ? [...byId('nodes').children].map((row) => row.getAttribute('data-key')) : [])
  const isOpen = expanded.nodes || (isFiltered && nodes.every(({ life }) => life === 'gone'))
  drawList('nodes', nodes.filter(({ name, life }) => life !== 'gone' || isOpen || held.has(name)).map(nodeItem))
  const unhealthy = count(({ life, mark }) => life === 'lives' && (mark === 'bad' || mark === 'odd'))
  const problems = unhealthy === 0 ? '' : ` · ${unhealthy} with problems`
  setText(byId('nodes-count'), `${count(({ life }) => life === 'lives')}${problems}`)
  const gone = ['dead', 'left'].flatMap((state) => {
    const found = count((node) => node.life === 'gone' && node.state === state)
    return found === 0 ? [] : `${found} ${state}`
  })
  byId('fold').hidden = gone.length === 0
  setAttribute(byId('fold'), 'aria-expanded', String(isOpen))
  setText(byId('fold'), `Former members: ${gone.join(', ')}`)
  const usage = 'Stats for the last 10 s. Click a name to filter, Esc to clear, ↑ ↓ to move.'
  setText(byId('hint'), isPointedAt() ? 'Sorting is paused while you point at the table.' : usage)
  for (const button of document.querySelectorAll('[data-sort]')) {
    const isUp = sorting.isReversed !== (sorting.column === 'name')
    const direction =
      button.getAttribute('data-sort') !== sorting.column ? undefined : isUp ? 'ascending' : 'descending'
    setAttribute(button.parentElement, 'aria-sort', direction)
  }
}

/**
 * Folds shoal's own services below those of the application. The fold shows whether any of them has a problem.
 * @param {readonly ServiceView[]} services The services that match the filter.
 */
function drawServices(services) {
  const own = services.filter(({ isBuiltIn }) => !isBuiltIn)
  const builtIn = services.filter(({ isBuiltIn }) => isBuiltIn)
  const isOpen = expanded.services || (filter.value.trim() !== '' && own.length === 0)
  drawList('services', (isOpen ? services : own).map(serviceItem))
  setText(byId('services-count'), `${own.length}`)
  const unhealthy = builtIn.filter(({ mark }) => mark === 'bad' || mark === 'odd')
  const fold = byId('services-fold')
  fold.hidden = builtIn.length === 0
  setAttribute(fold, 'aria-expanded', String(isOpen))
  setAttribute(fold, 'data-mark', unhealthy[0]?.mark)
  setText(
    fold,
    `Built into shoal: ${builtIn.length}${unhealthy.length === 0 ? '' : ` · ${unhealthy.length} with problems`}`,
  )
}

function draw() {
  if (view === undefined) return
  const matches = matcher(view)
  const { nodes, services, events } = view
  const nodesOf = (/** @type {ServiceView} */ { running, others }) => [...running, ...others.map(({ node }) => node)]
  const providers = new Set(services.filter(({ name }) => matches([name])).flatMap(nodesOf))
  const shownServices = services.filter((service) => matches([service.name, ...nodesOf(service)]))
  drawTotals(view)
  drawNodes(
    inOrder(nodes).filter(
      ({ name, state, address, tags }) => providers.has(name) || matches([name, state, address, ...tags]),
    ),
  )
  drawServices(shownServices)
  drawList('events', events.filter(({ name, node, what }) => matches([name, node, what])).map(eventItem))
}

/** @param {Mark} mark @param {string} text */
function setStatus(mark, text) {
  byId('status').setAttribute('data-mark', mark)
  setText(byId('status'), text)
  document.querySelector('main')?.classList.toggle('stale', mark === 'bad')
  const count = (/** @type {NodeView['life']} */ life) =>
    view?.nodes.filter((node) => node.life === life && node.mark === 'bad').length ?? 0
  const alerts = mark === 'bad' ? ['no updates'] : [`${count('died')} dead`, `${count('lives')} with problems`]
  const cluster = view?.cluster || 'shoal'
  setText(byId('cluster'), cluster)
  document.title = [...alerts.filter((each) => !each.startsWith('0')), cluster].join(' · ')
}

/**
 * Restarts the watchdog. A hung command or a broken tunnel leaves the connection open, so no error event would fire.
 */
function resetWatchdog() {
  const since = new Date().toTimeString().slice(0, 8)
  clearTimeout(watchdog)
  watchdog = setTimeout(() => setStatus('bad', `no updates from shoal ui since ${since}`), STALE_MS)
}

/**
 * Scrolls a list to the first of these items, unless they are folded.
 * @param {string} id @param {readonly { name: string }[]} [items]
 */
function scrollToFirst(id, items = []) {
  const names = new Set(items.map(({ name }) => name))
  const rows = [...byId(id).children]
  rows.find((row) => names.has(row.getAttribute('data-key') ?? ''))?.scrollIntoView({ block: 'center' })
}

const source = new EventSource('events')
resetWatchdog()
source.addEventListener('message', ({ data }) => {
  const shown = /** @type {PageView} */ (JSON.parse(data))
  view = shown
  if (shown.lost === null) setStatus('good', `live, as seen by ${shortName(shown.seenBy)}`)
  else setStatus('bad', `out of date: ${shown.lost}`)
  draw()
  resetWatchdog()
})
source.addEventListener('error', () => {
  clearTimeout(watchdog)
  setStatus('bad', 'shoal ui has stopped; start it again and open its new address')
})

filter.addEventListener('input', draw)
for (const type of /** @type {const} */ (['pointerenter', 'pointerleave'])) {
  byId('nodes').addEventListener(type, () => {
    isMouseOnRows = type === 'pointerenter'
    draw()
  })
}
document.addEventListener('click', ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return
  const column = target.getAttribute('data-sort')
  if (column !== null) {
    sorting = { column, isReversed: column === sorting.column && !sorting.isReversed }
    order.positions.clear()
    byId('table').scrollTop = 0
  } else if (target.id === 'fold') expanded.nodes = !expanded.nodes
  else if (target.id === 'services-fold') expanded.services = !expanded.services
  else filter.value = filter.value === target.textContent ? '' : (target.textContent ?? '')
  draw()
  if (target.id === 'fold')
    scrollToFirst(
      'nodes',
      view?.nodes.filter(({ life }) => life === 'gone'),
    )
  if (target.id === 'services-fold')
    scrollToFirst(
      'services',
      view?.services.filter(({ isBuiltIn }) => isBuiltIn),
    )
})
document.addEventListener('keydown', (event) => {
  const { key, target } = event
  if (key === 'Escape') {
    filter.value = ''
    if (target instanceof HTMLElement && byId('nodes').contains(target)) target.blur()
  } else if (key === '/' && target !== filter) {
    event.preventDefault()
    filter.select()
  } else if ((key === 'ArrowDown' || key === 'ArrowUp') && target instanceof HTMLButtonElement) {
    event.preventDefault()
    const row = target.closest('[data-key]')
    const next = key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling
    next?.querySelector('button')?.focus()
  }
  if (key === 'Escape') draw()
})
