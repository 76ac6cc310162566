/** One process of the shop in `deploy-shop.full.test.ts`: the outbox relay, a mailer or the cron job. */
import cron from 'node-cron'
import { sendEvent, serveRequests } from '../../../harness/serve-requests.ts'
import { closeOnSignal, createNode, type ShoalNode } from '../../../src/index.ts'
import { cronCoordinator } from '../../../src/once/index.ts'
import { loadRelay } from './outbox-relay.ts'
import { SqliteDatabase } from './sqlite.ts'

export type Role = 'outbox' | 'mailer' | 'cron'

export interface ShopSettings {
  readonly role: Role
  readonly name: string
  readonly cluster: string
  readonly seeds: readonly string[]
  readonly databaseFile: string
  readonly relaySource: string
  readonly mailServerUrl: string
}

export type ShopEvent =
  | { readonly type: 'fault'; readonly message: string }
  /** node-cron has asked the coordinator about a scheduled time, or the task has run for that time. */
  | { readonly type: 'offered' | 'ran'; readonly time: string }
  /** The event loop of a cron process was blocked between these two times, in ms since 1970. */
  | { readonly type: 'stall'; readonly from: number; readonly to: number }

export interface ShopRequests {
  /** Resolves with the node's address when the process is ready to replace its predecessor. */
  start(settings: ShopSettings): Promise<string>
}

const STALL_MS = 250

const report = (event: ShopEvent): void => sendEvent(event)

async function startMailer(node: ShoalNode, mailServerUrl: string): Promise<void> {
  const sendMail = async ({ orderId }: { orderId: string }): Promise<void> => {
    const response = await fetch(mailServerUrl, { method: 'POST', body: orderId })
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
  await node.subscribe('orders.placed', sendMail, { group: 'mailer', retries: 10 })
}

function reportStalls(): void {
  let from = Date.now()
  setInterval(() => {
    const to = Date.now()
    if (to - from > STALL_MS) report({ type: 'stall', from, to })
    from = to
  }, 50)
}

/** Resolves after the first decision, which a new node makes only when it has had time to discover the others. */
function startCron(node: ShoalNode): Promise<void> {
  reportStalls()
  const coordinator = cronCoordinator(node, { tasks: cron.getTasks })
  return new Promise((resolve) => {
    cron.setRunCoordinator({
      shouldRun(key, ttlMs) {
        if (node.health().ready) report({ type: 'offered', time: key.slice('tick:'.length) })
        return coordinator.shouldRun(key, ttlMs).finally(resolve)
      },
      onComplete: (key) => coordinator.onComplete(key),
    })
    const tick = async ({ date }: { readonly date: Date }): Promise<void> => {
      await node.clock.sleep(300) // The run takes a while, so that some deploys interrupt a run.
      report({ type: 'ran', time: date.toISOString() })
    }
    cron.schedule('* * * * * *', tick, { name: 'tick', distributed: true })
  })
}

serveRequests({
  async start({ role, name, cluster, seeds, databaseFile, relaySource, mailServerUrl }) {
    const node = await createNode({ cluster, name, bind: '127.0.0.1:0', seeds })
    node.on('fault', ({ message }) => report({ type: 'fault', message }))
    closeOnSignal(node)
    if (role === 'outbox') await loadRelay(relaySource)(node, new SqliteDatabase(databaseFile))
    else if (role === 'mailer') await startMailer(node, mailServerUrl)
    else await startCron(node)
    return node.address
  },
} satisfies ShopRequests)
