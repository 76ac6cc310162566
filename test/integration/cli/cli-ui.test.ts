/** Tests the `ui` command without a browser: the access control of its server, and the views that it sends. */
import { request } from 'node:http'
import { afterEach, expect, it } from 'vitest'
import type { PageView } from '../../../src/cli/ui/page-view.ts'
import { type RecordingScreen, recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const MARKUP = '<img src=x onerror=alert(1)>'
const cluster = new TestNodes()
let stop = async (): Promise<void> => {}

afterEach(async () => {
  await stop()
  await cluster.close()
})

/** Starts `shoal ui`, which runs until the end of the test. */
async function openPage(seed: string): Promise<{ url: URL; screen: RecordingScreen; running: Promise<void> }> {
  const screen = recordingScreen()
  const running = runCli(['ui'], { SHOAL_CLUSTER: cluster.cluster, SHOAL_SEEDS: seed }, screen)
  stop = () => {
    screen.interrupt()
    return running
  }
  const url = await until('its address is printed', () => screen.printed[0])
  return { url: new URL(url), screen, running }
}

interface Answer {
  readonly status: number | undefined
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  /** The response body. For an event stream, only the first event. */
  readonly text: string
}

function get(url: URL, path: string, { host = url.host, method = 'GET' } = {}): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const asked = request(url, { path, method, headers: { host }, agent: false }, (response) => {
      let text = ''
      const finish = (): void => {
        resolve({ status: response.statusCode, headers: response.headers, text })
        asked.destroy()
      }
      response.setEncoding('utf8').on('data', (chunk: string) => {
        text += chunk
        const end = text.startsWith('data: ') ? text.indexOf('\n\n') : -1
        if (end === -1) return
        text = text.slice(0, end)
        finish()
      })
      response.on('end', finish)
    })
    asked.on('error', reject).end()
  })
}

async function viewAt(url: URL): Promise<PageView> {
  const { text } = await get(url, `${url.pathname}events`)
  return JSON.parse(text.slice('data: '.length)) as PageView
}

it('the server refuses a request without the token or with a non-loopback Host header', async () => {
  const { address } = await cluster.start('api-1')
  const { url } = await openPage(address)
  expect(url.href).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/[0-9a-f]{32}\/$/)
  const page = url.pathname
  const events = `${page}events`
  for (const path of ['/', '/events', '//events', page.slice(0, -2), page.replace(/.\/$/, 'x/'), `/x${page}`])
    expect(await get(url, path)).toMatchObject({ status: 403, text: '' })
  for (const host of ['evil.example', `evil.example:${url.port}`, '127.0.0.1.evil.example', '10.0.0.1'])
    for (const path of [page, events]) expect(await get(url, path, { host })).toMatchObject({ status: 403, text: '' })
  for (const host of [url.host, 'localhost:9000', `[::1]:${url.port}`])
    expect(await get(url, page, { host })).toMatchObject({ status: 200 })
  expect(await get(url, page, { method: 'POST' })).toMatchObject({ status: 405, text: '' })
  expect(await get(url, `${page}other`)).toMatchObject({ status: 404, text: '' })
})

it('names from the network reach the page only as data, under a CSP that forbids HTML injection', async () => {
  const { address } = await cluster.start('api-1', { tags: { zone: `${MARKUP}\u202e` } })
  const { url } = await openPage(address)
  const page = await get(url, url.pathname)
  expect(page.text).not.toContain('api-1')
  expect(page.text).not.toMatch(/innerHTML|insertAdjacentHTML|document\.write|https?:\/\/(?!www\.w3\.org)/)
  const policy = String(page.headers['content-security-policy'])
  expect(policy).toMatch(
    /^default-src 'none'; script-src 'sha256-[^' ]+'; style-src 'sha256-[^' ]+'; connect-src 'self'/,
  )
  expect(policy).toContain("require-trusted-types-for 'script'; trusted-types 'none'")
  const { headers, text } = await get(url, `${url.pathname}events`)
  expect(headers).toMatchObject({ 'content-type': 'text/event-stream', 'x-content-type-options': 'nosniff' })
  const view = JSON.parse(text.slice('data: '.length)) as PageView
  expect(view.nodes).toMatchObject([{ name: 'api-1', state: 'alive', tags: [`zone=${MARKUP}\\u{202e}`] }])
})

it('the view lists nodes, services and changes, and Ctrl-C stops the server while a page is open', async () => {
  const [first, second] = await cluster.startAll('api-1', 'api-2')
  await second.provide('users', { get: () => 1 }, { version: '1.2.0' })
  const { url, screen, running } = await openPage(first.address)
  const fetchView = () => viewAt(url)
  const view = await until('both nodes have stats', async () => {
    const now = await fetchView()
    return now.nodes.every(({ figures }) => figures !== null) && now.services.length > 0 && now
  })
  expect(view).toMatchObject({ cluster: cluster.cluster, seenBy: 'api-1', lost: null })
  expect(view.services).toEqual([
    {
      name: 'users',
      isBuiltIn: false,
      mark: expect.any(String),
      versions: ['1.2.0'],
      running: ['api-2'],
      others: expect.any(Array),
    },
  ])
  await second.leave()
  const { events, services } = await until('the leave is listed', async () => {
    const now = await fetchView()
    return now.events.some(({ what }) => what === 'left') && now
  })
  expect(services).toMatchObject([{ name: 'users', running: [], others: [{ node: 'api-2', status: 'stopped' }] }])
  expect(events).toContainEqual(expect.objectContaining({ what: 'left', name: 'api-2', mark: 'off' }))
  expect(events).toContainEqual(expect.objectContaining({ what: 'down', name: 'users', node: 'api-2' }))
  const open = await fetch(new URL('events', url))
  screen.interrupt()
  await running
  await expect(open.text()).rejects.toThrow()
  await expect(get(url, url.pathname)).rejects.toThrow('ECONNREFUSED')
})

it('the view shows a death from before the command started, the lost service, and failing calls', async () => {
  const [web, api, victim] = await cluster.startAll('web-1', 'api-1', 'mail-1')
  await api.provide('users', { get: () => Promise.reject(new Error('no database')) })
  await victim.provide('mail', { send: () => 1 })
  await web.waitForServices(['users', 'mail'])
  await victim.close()
  await until('it is dead', () => stateOf(web, 'mail-1') === 'dead')
  const { url } = await openPage(web.address)
  const view = await until('the view has both services and the failures', async () => {
    await web.callCb('users', 'get', []).catch(() => {})
    const now = await viewAt(url)
    const failing = now.nodes.filter(({ marks }) => marks.failed === 'bad' || marks.madeFailed === 'bad')
    return now.services.length === 2 && failing.length === 2 && now
  })
  expect(view.services.find(({ name }) => name === 'mail')).toMatchObject({
    mark: 'bad',
    others: [{ node: 'mail-1', status: 'lost' }],
  })
  expect(view.nodes.at(-1)).toMatchObject({ name: 'mail-1', life: 'died' })
  const { figures } = view.nodes.find(({ name }) => name === 'web-1') ?? {}
  expect(figures?.made).toBeGreaterThan(0)
  expect(figures?.memory).toBeGreaterThan(1e6)
})

it('the view shows the last error from before and after the command started, unless authorize refuses', async () => {
  const api = await cluster.start('api-1')
  const seeds = [api.address]
  const vault = await cluster.start('vault-1', { seeds, authorize: ({ method }) => method !== 'report' })
  const handlers = { get: (message: string) => Promise.reject(new Error(message)) }
  await Promise.all([api.provide('users', handlers), vault.provide('vault', handlers)])
  await api.waitForServices(['users', 'vault'])
  const fail = (service: string, message: string) => api.callCb(service, 'get', [message]).catch(() => {})
  await Promise.all([fail('users', 'no database'), fail('vault', 'secret')])
  const { url } = await openPage(api.address)
  const shows = async (text: string) => JSON.stringify(await viewAt(url)).includes(text)
  await until('the earlier error is shown', () => shows('no database'))
  await fail('users', 'disk full\r\n\tDETAIL: \u001b')
  await until('the new error is shown', () => shows('disk full'))
  expect((await viewAt(url)).services.find(({ name }) => name === 'users')?.lastError).toContain(
    'disk full\n\tDETAIL: \\u{1b}',
  )
  expect(await shows('secret')).toBe(false)
})

it('the view is marked as out of date when no node answers, with its age and without a live node', async () => {
  const only = await cluster.start('api-1')
  const { url } = await openPage(only.address)
  await only.close()
  const view = await until('the node is unknown', async () => {
    const now = await viewAt(url)
    return now.nodes[0]?.state === 'unknown' && now
  })
  expect(view.lost).toMatch(/does not answer|lost contact with all nodes/)
  expect(view.ageMs).toBeGreaterThan(0)
})
