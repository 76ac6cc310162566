/** Tests the page of `shoal ui` in a real browser, with views of a fictitious cluster. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { NodeRow } from '../../../src/cli/stats-board.ts'
import { PageServer } from '../../../src/cli/ui/page-server.ts'
import { Browser } from '../../support/cli/browser.ts'
import { goneMembers, pageOf, rowNamed } from '../../support/cli/cli-fixtures.ts'
import { showView, stopViews } from '../../support/cli/show-view.ts'
import { until } from '../../support/until.ts'

const NAMES = `[...document.querySelectorAll('#nodes .name')].map((name) => name.textContent)`
const ROWS = [rowNamed('a', { p99Ms: 20 }), rowNamed('b', { p99Ms: 3_000 }), rowNamed('c', { p99Ms: null })]

describe.skipIf(Browser.isMissing())('the page of shoal ui with fixture data, in Chromium', () => {
  let server: PageServer
  let page: Browser
  let views = 0
  const names = () => page.read(NAMES) as Promise<string[]>
  const of = (selector: string, expression: string) => page.read(`document.querySelector('${selector}')?.${expression}`)
  const pointAt = async (selector: string): Promise<void> => {
    await of(selector, 'scrollIntoView({ block: "nearest" })')
    const { x, y } = (await of(selector, 'getBoundingClientRect().toJSON()')) as { x: number; y: number }
    await page.send('Input.dispatchMouseEvent', { type: 'mouseMoved', x: x + 5, y: y + 5 })
  }
  const pressOn = async (selector: string): Promise<void> => {
    await of(selector, 'focus()')
    await page.send('Input.dispatchKeyEvent', { type: 'keyDown', key: 'Enter', text: '\r' })
  }
  const resize = (width: number) =>
    page.send('Emulation.setDeviceMetricsOverride', { width, height: 800, deviceScaleFactor: 1, mobile: false })

  async function show(rows: readonly NodeRow[]): Promise<void> {
    const cluster = `view-${++views}`
    showView(server, { ...pageOf({ rows, members: goneMembers(300) }), cluster })
    await until('the page has drawn it', async () => (await of('#cluster', 'textContent')) === cluster)
  }

  beforeAll(async () => {
    server = await PageServer.open()
    page = await Browser.open(server.url)
    await resize(1_440)
  }, 60_000)

  afterAll(async () => {
    await page?.close()
    await server?.close()
  })

  it('lists the worst node first, highlights its critical value, and collapses 300 former members', async () => {
    await show(ROWS)
    expect(await names()).toEqual(['b', 'a', 'c'])
    const fills = `[...document.querySelectorAll('#nodes .p99')].map((cell) => getComputedStyle(cell).backgroundColor)`
    const [bad, ...others] = (await page.read(fills)) as string[]
    expect(others).not.toContain(bad)
    expect(await of('#fold', 'textContent')).toBe('Former members: 200 dead, 100 left')
  })

  it('sorts in both directions by keyboard, with missing values and former members last', async () => {
    await show(ROWS)
    await pressOn('#fold')
    await pressOn('[data-sort=p99]')
    expect((await names()).slice(0, 4)).toEqual(['b', 'a', 'c', 'a-job-0'])
    await pressOn('[data-sort=p99]')
    expect((await names()).slice(0, 4)).toEqual(['a', 'b', 'c', 'a-job-0'])
    expect(await of('[aria-sort=ascending]', 'textContent')).toBe('p99 ms')
    await pressOn('#fold')
    await pressOn('[data-sort=state]')
    expect(await names()).toEqual(['b', 'a', 'c'])
  })

  it('keeps the row order while the mouse is on the table, but updates the values', async () => {
    await show(ROWS)
    await pointAt('#nodes tr')
    await show([rowNamed('a'), rowNamed('b'), rowNamed('c', { failedPerSecond: 50 }), rowNamed('d', {}, 'suspect')])
    expect(await names()).toEqual(['b', 'a', 'c', 'd'])
    expect(await of('[data-key=c] .failed', 'textContent')).toBe('50%')
    await pointAt('h1')
    await until('they have moved', async () => (await names()).join() === 'd,c,a,b')
  })

  it.each([390, 920, 1_180, 1_440])(
    'shows p99 and failures at a width of %i pixels, without horizontal scrolling',
    async (width) => {
      await resize(width)
      await show([...ROWS, rowNamed('payments-7d9f8c6b5-ur56q', { callsPerSecond: 43_500 })])
      for (const cell of ['p99', 'failed', 'made', 'madeP99'])
        expect(await of(`#nodes .${cell}`, 'checkVisibility()')).toBe(true)
      expect(await of('html', 'scrollWidth')).toBe(width)
      expect(await of('#table', 'scrollWidth')).toBe(await of('#table', 'clientWidth'))
    },
  )

  it('covers the page while no views arrive, and continues by itself when they return', async () => {
    await show(ROWS)
    stopViews()
    await until('the notice covers the page', () => of('#notice', 'matches(":modal")'), { every: 200 })
    expect(await of('#notice', 'innerText')).toMatch(/^No updates from shoal ui for \d+ s\s+The command or a tunnel/)
    expect(await page.read('document.title')).toMatch(/^no updates/)
    await until('the page is live again', async () => {
      await show(ROWS)
      return page.read(
        `!document.querySelector('#notice').open && /^live/.test(document.querySelector('#status').textContent)`,
      )
    })
  })
})
