/** The origin check with the requests that real Chromium sends, in each web server and behind nginx. */
import type { RequestListener } from 'node:http'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { Gateway } from '../../../src/http/index.ts'
import { Browser } from '../../support/cli/browser.ts'
import { isNginxMissing, startNginx } from '../../support/docs/nginx.ts'
import { provideBank, SERVERS } from '../../support/http/bank-servers.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const PATIENT = { within: 60_000 }
/** Chromium sends `Sec-Fetch-Site` to a loopback address, as it does with HTTPS, but not to this name. */
const PLAIN_HOST = 'bank.test'
const HOSTS = ['127.0.0.1', PLAIN_HOST]
const FLAGS = [
  '--no-proxy-server',
  `--host-resolver-rules=MAP ${PLAIN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
]

/** Each script posts to the origin `bank` without a preflight. The field `to` has the name of the script. */
const SCRIPTS = {
  query: `fetch(bank + '/transfers?to=query', { method: 'POST', credentials: 'include' })`,
  text: `fetch(bank + '/receipts?to=text', { method: 'POST', credentials: 'include', body: 'text' })`,
  // In this mode, the browser leaves out the media type.
  blob: `fetch(bank + '/receipts?to=blob', {
    method: 'POST', credentials: 'include', mode: 'no-cors', body: new Blob(['{}'], { type: 'application/json' }),
  })`,
  beacon: `navigator.sendBeacon(bank + '/transfers?to=beacon')`,
  form: `add('<iframe name="f"></iframe><form method="post" target="f" action="' + bank + '/transfers?to=form">').submit()`,
  ping: `add('<iframe name="p"></iframe><a href="/" target="p" ping="' + bank + '/receipts?to=ping">').click()`,
}
const ALL = Object.keys(SCRIPTS).toSorted()

const nodes = new TestNodes()
const servers = new WebServers()
const at = (host: string, url: string): string => url.replace('127.0.0.1', host)

describe.skipIf(Browser.isMissing())('the origin check in Chromium', { timeout: 120_000 }, () => {
  let page: Browser
  let gateway: Gateway
  let calls: string[]
  /** The status of each finished POST, and whether it had the user's cookie. */
  let posts: string[]
  let visits = 0

  beforeAll(async () => {
    page = await Browser.open('about:blank', FLAGS)
    ;({ gateway, calls } = await provideBank(await nodes.start('bank')))
  }, 60_000)
  beforeEach(() => {
    posts = []
  })
  afterEach(() => servers.close())
  afterAll(async () => {
    await page?.close()
    await nodes.close()
  })

  const serveBank = (listener: RequestListener): Promise<string> =>
    servers.listen((request, response) => {
      if (request.method === 'POST')
        response.once('finish', () => posts.push(`${response.statusCode} ${request.headers.cookie}`))
      listener(request, response)
    })

  /** Another port is another origin, but the browser sends the same cookies. */
  const servePage = (headers = {}): Promise<string> =>
    servers.listen((_request, response) =>
      response.writeHead(200, { 'content-type': 'text/html', ...headers }).end('<p>page</p>'),
    )

  async function visit(origin: string): Promise<void> {
    const url = `${origin}/?visit=${++visits}`
    await page.send('Page.navigate', { url })
    const isLoaded = `location.href === '${url}' && document.readyState === 'complete'`
    // An expression fails if the page is replaced while it runs.
    await until(`${origin} has loaded`, () => page.read(isLoaded).catch(() => false), PATIENT)
  }

  /** Returns the distinct outcomes of `count` requests that `start` causes, and the calls that have run. */
  async function outcomeOf(count: number, start: () => Promise<unknown>) {
    calls.splice(0)
    await start()
    await until('all requests have finished', () => posts.length >= count, { ...PATIENT, show: () => posts.join() })
    return { posts: [...new Set(posts.splice(0))], calls: calls.toSorted() }
  }

  function post(bank: string, scripts = Object.values(SCRIPTS)) {
    const add = `(html) => (document.body.insertAdjacentHTML('beforeend', html), document.body.lastElementChild)`
    const code = `{ const bank = '${bank}', add = ${add}; ${scripts.join(';\n')} }`
    return outcomeOf(scripts.length, () => page.read(code))
  }

  async function expectOnlyOwnPageToPost(bank: string, other: string): Promise<void> {
    await visit(bank)
    expect(await post(bank)).toEqual({ posts: ['204 session=1'], calls: ALL })
    await visit(other)
    expect(await post(bank)).toEqual({ posts: ['403 session=1'], calls: [] })
  }

  describe.each(HOSTS)('at %s', (host) => {
    it.each(Object.entries(SERVERS))(
      '%s serves its own page and a page that CORS allows, and no other',
      async (_name, mount) => {
        const [app, other] = [at(host, await servePage()), at(host, await servePage())]
        const bank = at(host, await serveBank(await mount(gateway, app)))
        await expectOnlyOwnPageToPost(bank, other)
        await visit(app)
        const { query, text, beacon } = SCRIPTS
        expect(await post(bank, [query, text, beacon])).toEqual({
          posts: ['204 session=1'],
          calls: ['beacon', 'query', 'text'],
        })
      },
    )

    it.skipIf(isNginxMissing())("a gateway behind the guide's nginx serves its own page, and no other", async () => {
      const { host: address } = new URL(await serveBank(gateway.listener))
      const nginx = await startNginx([address, address])
      await expectOnlyOwnPageToPost(at(host, nginx.url), at(host, await servePage()))
    })

    it('the CSP report of another page does not become an upload', async () => {
      const bank = at(host, await serveBank(gateway.listener))
      const other = at(
        host,
        await servePage({ 'content-security-policy': `img-src 'none'; report-uri ${bank}/receipts?to=report` }),
      )
      await visit(other)
      const outcome = await post(bank, [`add('<img src="/image">')`])
      expect(outcome).toEqual({ posts: [expect.stringMatching(/^403/)], calls: [] })
    })
  })

  it('a page on plain HTTP that hides its origin is served with the referrer policy that the refusal names', async () => {
    const bank = at(PLAIN_HOST, await serveBank(gateway.listener))
    const formWith = (policy: string) =>
      post(bank, [`add('<meta name="referrer" content="${policy}">'); ${SCRIPTS.form}`])
    await visit(bank)
    expect(await formWith('no-referrer')).toEqual({ posts: ['403 session=1'], calls: [] })
    await visit(bank)
    expect(await formWith('strict-origin')).toEqual({ posts: ['204 session=1'], calls: ['form'] })
  })
})
