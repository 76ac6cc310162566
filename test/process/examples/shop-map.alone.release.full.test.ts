/** Runs drills of `examples/shop`, and reads their effect from the service map in a real browser. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { Browser } from '../../support/cli/browser.ts'
import { type RunningShop, shopMissing, startShop } from '../../support/docs/example-shop.ts'
import { until } from '../../support/until.ts'

interface Card {
  readonly id: string
  readonly verdict: string
  readonly text: string
}

const CARDS = `[...document.querySelectorAll('#vertices > *')].map((card) =>
  ({ id: card.dataset.key, verdict: card.dataset.verdict, text: card.innerText }))`

describe.skipIf(shopMissing !== undefined || Browser.isMissing())('the service map of the example shop', () => {
  let shop: RunningShop
  let page: Browser

  /** Polls, because the map covers ten seconds and a busy machine can make any service slow for a moment. */
  async function untilMap(what: string, holds: (cards: readonly Card[]) => boolean): Promise<void> {
    let cards: readonly Card[] = []
    const poll = async (): Promise<boolean> => {
      cards = ((await page.read(CARDS)) ?? []) as Card[]
      return holds(cards)
    }
    await until(what, poll, { within: 180_000, every: 250, show: () => cards })
  }

  beforeAll(async () => {
    shop = await startShop()
    page = await Browser.open(shop.uiUrl)
  })

  afterAll(async () => {
    await page?.close()
    await shop?.stop()
  })

  it('marks only the slowed catalog as the cause, and its callers as waiting', async () => {
    await shop.drill('slow')
    await untilMap('only the catalog is a cause', (cards) => {
      const withVerdict = (...verdicts: string[]) => cards.filter(({ verdict }) => verdicts.includes(verdict))
      const [cause, ...otherCauses] = withVerdict('cause', 'absent')
      const waiting = withVerdict('waiting').map(({ id }) => id)
      const isCatalog = cause?.id === 'service:catalog' && /own work takes/.test(cause.text)
      return (
        isCatalog &&
        otherCauses.length === 0 &&
        ['service:frontend', 'service:cart'].every((id) => waiting.includes(id))
      )
    })
    await shop.drill('endSlow')
  })

  it('shows a growing backlog for the consumer group of the stopped mail worker', async () => {
    await shop.drill('stopMailer')
    let first: number | undefined
    await untilMap('the backlog grows', (cards) => {
      const group = cards.find(({ id, verdict }) => id === 'group:mailer' && verdict === 'absent')
      const backlog = Number(/backlog (\d+)/.exec(group?.text ?? '')?.[1] ?? 0)
      if (backlog > 0) first ??= backlog
      return first !== undefined && backlog > first
    })
    await page.read(`document.querySelector('#vertices [data-key="group:mailer"] button').click()`)
    expect(await page.read(`document.querySelector('#details').innerText`)).toMatch(/0 members, backlog of [1-9]/)
  })
})
