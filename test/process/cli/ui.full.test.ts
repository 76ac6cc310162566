/** Tests the built `shoal ui` command end to end, with a real browser and nodes in separate processes. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { isDeepStrictEqual } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { PageServer } from '../../../src/cli/ui/page-server.ts'
import { Browser } from '../../support/cli/browser.ts'
import { instanceAt, pageOf } from '../../support/cli/cli-fixtures.ts'
import { showView } from '../../support/cli/show-view.ts'
import { NodeProcesses } from '../../support/nodes/node-process.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const MARKUP = '<img src=x onerror=document.title=1>'
/** An expression that maps the name in each row of the page to its state. */
const ROWS = `Object.fromEntries([...document.querySelectorAll('#nodes tr')].map((row) =>
  [row.querySelector('.name').textContent, row.querySelector('.state').textContent]))`

describe.skipIf(Browser.isMissing())('the page of shoal ui, in Chromium', () => {
  let processes: NodeProcesses
  let page: Browser
  let shoal: BuiltPackage
  let command: ChildProcess | undefined

  beforeAll(async () => {
    processes = await NodeProcesses.prepare()
    shoal = await BuiltPackage.make()
  }, 60_000)

  afterAll(async () => {
    await page?.close()
    command?.kill('SIGKILL')
    await processes.stop()
    await shoal.remove()
  })

  it("folds shoal's own services below the application's, and truncates no label", async () => {
    const instances = [
      instanceAt('a', 'shoal.events'),
      instanceAt('a', 'shoal.once', 'failed'),
      instanceAt('a', 'users'),
    ]
    const server = await PageServer.open()
    onTestFinished(() => server.close())
    showView(server, pageOf({ instances }))
    const browser = await Browser.open(server.url)
    onTestFinished(() => browser.close())
    const services = () =>
      browser.read(`[...document.querySelectorAll('#services .name')].map((name) => name.textContent)`)
    const fold = `document.querySelector('#services-fold')`
    await until('the services are shown', async () => isDeepStrictEqual(await services(), ['users']), {
      within: 30_000,
    })
    expect(await browser.read(`${fold}.textContent`)).toBe('Built into shoal: 2 · 1 with problems')
    await browser.read(`${fold}.click()`)
    expect(await services()).toEqual(['users', 'shoal.once', 'shoal.events'])
    await browser.read(`${fold}.click()`)
    expect(await services()).toEqual(['users'])
    for (const key of '/once') await browser.press(key)
    expect(await services()).toEqual(['shoal.once'])

    const truncated = `[...document.querySelectorAll('dt')].filter((label) => label.scrollWidth > label.clientWidth).length`
    for (const width of [360, 1_200]) {
      await browser.send('Emulation.setDeviceMetricsOverride', {
        width,
        height: 600,
        deviceScaleFactor: 1,
        mobile: false,
      })
      expect(await browser.read(truncated)).toBe(0)
    }
  }, 60_000)

  it('shows a killed process as dead, renders names as text, and can be used by keyboard', async () => {
    const first = await processes.start('api-1', { tags: { zone: MARKUP } })
    const seeds = [first.address]
    const [, victim] = await Promise.all(['api-2', 'api-3'].map((name) => processes.start(name, { seeds })))
    const args = ['ui', '--cluster', processes.cluster, '--seed', first.address]
    command = spawn(process.execPath, [join(shoal.home, 'dist/cli.js'), ...args], {
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const [printed] = await once(command.stdout as Readable, 'data')
    page = await Browser.open(String(printed).trim())
    const rows = () => page.read(ROWS) as Promise<Record<string, string>>

    const all = { 'api-1': 'alive', 'api-2': 'alive', 'api-3': 'alive' }
    // The order is ignored, because a node that stalls during startup is listed first.
    await until('all are alive', async () => isDeepStrictEqual(await rows(), all), { within: 30_000 })
    const tags = await page.read(`[...document.querySelectorAll('.tags')].map((cell) => cell.textContent)`)
    expect(tags).toContain(`zone=${MARKUP}`)
    expect(await page.read(`document.querySelectorAll('img').length`)).toBe(0)

    await victim?.process.kill()
    await until('the page shows the node as dead', async () => (await rows())?.['api-3'] === 'dead', { within: 30_000 })
    expect(await page.read(`document.querySelector('#events li').textContent`)).toMatch(/api-3\s+dead/)

    await page.press('/')
    for (const key of '-2') await page.press(key)
    expect(await rows()).toEqual({ 'api-2': 'alive' })
    await page.press('Escape')
    expect(Object.keys(await rows())).toEqual(expect.arrayContaining(['api-1', 'api-2']))
    expect(Object.keys(await rows())[2]).toBe('api-3')
    expect(await page.read(`document.querySelector('#alive .note').textContent`)).toBe('1 died: api-3')

    command.kill('SIGINT')
    expect(await once(command, 'exit')).toEqual([0, null])
    const status = () => page.read(`document.querySelector('#status').textContent`)
    await until('the page says that the command has stopped', async () => /has stopped/.test(String(await status())))
  }, 120_000)
})
