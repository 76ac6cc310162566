/**
 * Runs each alarm handler of the manual through a deploy. The old and the new owner of a key run that handler at the
 * same time, while a call changes the key. Virtual time.
 */
import { describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../src/index.ts'
import type { AlarmHandler } from '../../src/keyed/alarms/alarms.ts'
import { type KeyedStore, type KeyedStoreOptions, keyedState, withAlarms } from '../../src/keyed/index.ts'
import { KEYS, KeyedDeploys, type Release, Service } from '../support/docs/keyed-deploys.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

const NEW_HANDLER_MS = 5_000
/** How long the handlers of the old instances take. */
const TIMINGS = {
  'finishes first': 5_000,
  'finishes last': 18_000,
  'is cut off by the shutdown': 60_000,
}
type Timing = keyof typeof TIMINGS

interface Instance {
  readonly node: ShoalNode
  /** What every recipe imports or declares. */
  readonly scope: object
  /** Takes as long as a handler of this instance does. Rejects if the node closes first. */
  readonly work: () => Promise<void>
}

interface Trial {
  /** Returns the handler of the call that changes a key. That call gets 1 before the deploy, and 2 during the deploy. */
  setUp(code: string, instance: Instance): ReturnType<Release>
  isWorkDone(key: string, saved: unknown): boolean
}

interface Row {
  readonly name: string
  readonly code: string
  createTrial(): Trial
  /** Each mistake replaces a part of the code, and loses work with the given timing. */
  readonly mistakes: Record<string, [correct: string | RegExp, naive: string, timing: Timing]>
}

const [AUCTION = ''] = recipeText('keyed-state', 'const lots = keyedState<Lot>').split('const bid = ')

const ROWS: Row[] = [
  {
    name: 'an effect that happens once',
    code: AUCTION,
    createTrial() {
      const mails = new Set<string>()
      return {
        setUp(code, { scope, work }) {
          const sendMail = (_to: string, idempotencyKey: string) => work().then(() => mails.add(idempotencyKey))
          const lots = runCode(code, 'lots', { ...scope, sendMail })
          return (key, price) =>
            lots.update(key, (lot?: object) => withAlarms({ ...lot, price }, lot ? {} : { mail: 0 }))
        },
        isWorkDone: (key) => mails.has(`won-${key}`),
      }
    },
    mistakes: {
      'removes the alarm before the effect': [
        /(await sendMail.*)\s+(await update.*)/,
        '$2\n$1',
        'is cut off by the shutdown',
      ],
    },
  },
  {
    name: 'an effect that every change repeats',
    code: AUCTION,
    createTrial() {
      const mails = new Set<string>()
      return {
        setUp(code, { scope, work }) {
          const sendMail = (to: string, id: string) => work().then(() => mails.add(`${id} ${to}`))
          const lots = runCode(code, 'lots', { ...scope, sendMail })
          return (key, winner) => lots.update(key, (lot?: object) => withAlarms({ ...lot, winner }, { mail: 0 }))
        },
        isWorkDone: (key) => mails.has(`won-${key} 2`),
      }
    },
    mistakes: {
      'also changes another field': [
        '(lot, { mail: undefined })',
        '({ ...lot, isMailed: true }, { mail: undefined })',
        'finishes first',
      ],
    },
  },
  {
    name: 'a deadline',
    // The handler has no effect, so its delay stands for a slow store.
    code: AUCTION.replace(/async close\(.*/, '$&\nawait work()'),
    createTrial() {
      const deadlines = new Map<string, number>()
      const closingTimes = new Map<string, number>()
      return {
        setUp(code, { node, scope, work }) {
          const sendMail = (_to: string, id: string) => closingTimes.set(id, node.clock.wallTime())
          const lots = runCode(code, 'lots', { ...scope, sendMail, work })
          return (key, price) => {
            const close = node.clock.wallTime() + (price === 1 ? 0 : 20_000)
            deadlines.set(key, close)
            return lots.update(key, (lot?: object) => withAlarms({ ...lot, price }, { close }))
          }
        },
        isWorkDone: (key) => Number(closingTimes.get(`won-${key}`)) >= Number(deadlines.get(key)),
      }
    },
    mistakes: { 'does not check isDue': ['!isDue(lot)', 'false', 'finishes first'] },
  },
]

/** Returns the keys whose work was lost, whose alarm remains, and whose handler ran on two instances at once. */
async function deploy(trial: Trial, code: string, timing: Timing) {
  const deploys = new KeyedDeploys()
  const { net } = deploys
  const running = new Map<string, number>()
  const overlapped = new Set<string>()

  const observed =
    (handler: AlarmHandler<object>): AlarmHandler<object> =>
    async (key, state, context) => {
      if (running.get(key)) overlapped.add(key)
      running.set(key, (running.get(key) ?? 0) + 1)
      await handler(key, state, context).finally(() => running.set(key, (running.get(key) ?? 0) - 1))
    }

  const releaseWith =
    (handlerMs: number): Release =>
    (node: ShoalNode, store: KeyedStore) => {
      const scope = {
        ...{ node, store, withAlarms, Auction: Service },
        keyedState(_node: unknown, _contract: unknown, options: { alarms: Record<string, AlarmHandler<object>> }) {
          const alarms = Object.fromEntries(
            Object.entries(options.alarms).map(([name, each]) => [name, observed(each)]),
          )
          return keyedState(node, Service, { store, alarms } as KeyedStoreOptions<object>)
        },
      }
      async function work(): Promise<void> {
        if (!(await node.clock.sleep(handlerMs))) throw new Error('the node has closed')
      }
      return trial.setUp(code, { node, scope, work })
    }

  await deploys.start(releaseWith(TIMINGS[timing]))
  await net.advance(2_000) // After the first poll, alarms are on time, so no record delays the next owner.
  await net.run(deploys.changeAll(1))
  await net.advance(1_300)
  await deploys.replaceAll(releaseWith(NEW_HANDLER_MS))
  await net.advance(2_000)
  await net.run(deploys.changeAll(2))
  await net.advance(30_000)

  const saved = await Promise.all(KEYS.map((key) => deploys.saved(key)))
  return {
    lost: KEYS.filter((key, index) => !trial.isWorkDone(key, saved[index])),
    pending: KEYS.filter((_, index) => Object.keys(Object(saved[index]).$alarms ?? {}).length > 0),
    overlapped: KEYS.filter((key) => overlapped.has(key)),
  }
}

describe.each(ROWS)('the handler for $name', ({ code, createTrial, mistakes }) => {
  it.each(Object.keys(TIMINGS) as Timing[])('loses no work in a deploy if the old handler %s', async (timing) => {
    expect(await deploy(createTrial(), code, timing)).toEqual({ lost: [], pending: [], overlapped: KEYS })
  })

  it.each(Object.entries(mistakes))('loses work if the program %s', async (_mistake, [correct, naive, timing]) => {
    const { lost } = await deploy(createTrial(), code.replace(correct, naive), timing)
    expect(lost).not.toEqual([])
  })
})
