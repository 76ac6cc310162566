/**
 * A child process that runs a `Membership`. It joins the seed in its arguments, blocks its event loop on command, and
 * reports what it has observed. After the `close` command it must exit by itself.
 */
import { Membership } from '../../../src/membership/membership.ts'
import { FAST } from './membership-node.ts'

export type WorkerOrder =
  /** Blocks the event loop right after the next suspicion has been broadcast. */
  | { readonly type: 'blockWhenSuspecting'; readonly ms: number; readonly listenMs: number }
  /** Runs a busy loop for this long. */
  | { readonly type: 'busy'; readonly ms: number }
  /** Reports the member list, and the members that were suspected or declared dead since the last report. */
  | { readonly type: 'look' }
  | { readonly type: 'close' }

export type WorkerReport =
  | { readonly type: 'joined'; readonly error: string | undefined; readonly address: string }
  | { readonly type: 'waiting' }
  | { readonly type: 'resumed' }
  | {
      readonly type: 'seen'
      readonly accused: readonly string[]
      readonly view: Readonly<Record<string, string>>
    }
  | { readonly type: 'listened'; readonly accused: readonly string[] }

const [name = '', seed = ''] = process.argv.slice(2)
const accused: string[] = []
let waitingOrder: { readonly ms: number; readonly listenMs: number } | undefined
const membership = await Membership.start({
  cluster: 'test',
  name,
  bind: '127.0.0.1:0',
  tuning: FAST,
  seeds: seed === '' ? [] : [seed],
  onEvent: ({ type, member }) => {
    if (type === 'suspect' || type === 'dead') accused.push(`${type} ${member.name}`)
    const order = waitingOrder
    if (type !== 'suspect' || order === undefined) return
    waitingOrder = undefined
    setImmediate(() => blockAndListen(order)) // Blocking in this phase makes timers run before I/O afterwards.
  },
})

process.on('message', (order: WorkerOrder) => void obey(order))
const [result] = await membership.joinSeeds()
report({ type: 'joined', error: result?.error, address: membership.address })

async function obey(order: WorkerOrder): Promise<void> {
  if (order.type === 'close') {
    await membership.close()
    process.disconnect?.()
    return
  }
  if (order.type === 'look') {
    const view = Object.fromEntries(membership.members().map(({ name: member, state }) => [member, state]))
    report({ type: 'seen', accused: accused.splice(0), view })
    return
  }
  accused.length = 0
  if (order.type === 'busy') {
    const end = performance.now() + order.ms
    while (performance.now() < end);
    report({ type: 'resumed' })
    return
  }
  waitingOrder = order
  report({ type: 'waiting' })
}

function blockAndListen(order: { readonly ms: number; readonly listenMs: number }): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, order.ms)
  setTimeout(() => report({ type: 'listened', accused: [...accused] }), order.listenMs)
}

function report(message: WorkerReport): void {
  process.send?.(message)
}
