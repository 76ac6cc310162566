/** Performs one operation of an activity through the public API, and records its outcome. */
import { createHash } from 'node:crypto'
import { inspect } from 'node:util'
import { unreachable } from '../../../src/base/errors.ts'
import { seededRandom } from '../../../src/base/random.ts'
import type { Client, ShoalNode } from '../../../src/index.ts'
import { feedsContract, type Message, methodOf, type Run } from './handlers.ts'
import type { Activity, Operation } from './program.ts'
import { generateValue } from './schemas.ts'

export type Caller = ShoalNode | Client

type Stub = Record<string, (...args: unknown[]) => Promise<unknown> & AsyncIterable<{ index: number }>>

/** The errors that programs provoke. They count as results, so they must stay equal. */
const PROVOKED_CODES: Partial<Record<Operation['kind'], string>> = {
  'failing call': 'REMOTE',
  'validated call': 'INVALID_ARGUMENT',
  'unknown method': 'NO_METHOD',
}

/** Never rejects. */
export async function observeOperation(
  run: Run,
  caller: Caller,
  { operation }: Activity,
  message: Message,
): Promise<void> {
  const outcome = await perform(run, caller, operation, message).then(
    (value) => ({ observer: 'caller', result: describe(value) }),
    (error) => {
      const { code, name, message: text, executed, data, remote } = error
      if (code !== PROVOKED_CODES[operation.kind]) return { observer: 'caller', failure: { code, message: text } }
      // Only the text of the program's own errors is stable.
      const cause = operation.kind === 'failing call' ? [remote?.name, remote?.code, remote?.message] : undefined
      return { observer: 'caller', result: describe({ code, name, cause, executed, data }) }
    },
  )
  const latencyMs = run.net.now() - message.startedAt
  run.observations.add(message.id, { ...outcome, activity: message.activity, latencyMs })
}

async function perform(run: Run, caller: Caller, operation: Operation, message: Message): Promise<unknown> {
  const headers = { 'request-id': message.id }
  const call = (
    service: string | object,
    method: string,
    args: unknown[],
    options: object = {},
  ): ReturnType<Stub[string]> =>
    ((caller.stub(service as string, { headers, ...options }) as unknown as Stub)[method] as Stub[string])(...args)

  switch (operation.kind) {
    case 'call': {
      const options = {
        default: {},
        key: { key: `user-${Math.floor(10 * message.draw)}` },
        'round-robin': { policy: 'round-robin' },
        hedge: { idempotent: true, hedge: 50 },
      }[operation.routing]
      return call(operation.service, 'work', [{ ...message, mayRepeat: operation.routing === 'hedge' }], options)
    }
    case 'nested call':
      return call(operation.service, 'relay', [message])
    case 'publishing call':
      return call(operation.service, 'publish', [message])
    case 'failing call':
      return call(operation.service, 'fail', [message])
    case 'one-way call':
      return call(operation.service, 'work', [message], { oneWay: true })
    case 'call to all': {
      const replies = await call(operation.service, 'work', [{ ...message, mayRepeat: true }], { all: true })
      // The number and the names of the instances change during a deploy.
      return (
        (replies as { ok: boolean; value?: unknown }[]).find(({ ok }) => ok)?.value ??
        Promise.reject(new Error('no instance answered'))
      )
    }
    case 'batch call': {
      const method = (operation.isNested ? 'relay' : 'work') + (operation.sharesMethod ? '' : 'InBatch')
      return call('front', method, [message], { priority: 'low' })
    }
    case 'unknown method':
      return call('front', 'missing', [message])
    case 'validated call': {
      const value = generateValue(seededRandom(message.draw * 2 ** 31), message.draw >= operation.invalidShare)
      return call('validated', methodOf(operation.schema), [value])
    }
    case 'download':
      return read(call(feedsContract(run.shoal), 'download', [message, operation.items]), Number.POSITIVE_INFINITY)
    case 'abandoned download':
      return read(call(feedsContract(run.shoal), 'download', [message, operation.items]), operation.items / 2)
    case 'upload':
      return call(feedsContract(run.shoal), 'upload', [message, generateItems(operation.items, message.payload)])
    case 'event':
    case 'handled event': {
      const node = caller as ShoalNode
      // The resolved number of subscribers changes during a deploy. The subscribers record their deliveries instead.
      const groups = run.program.subscribers.filter(({ kind }) => kind !== 'plain').map(({ name }) => name)
      const handled = operation.kind === 'handled event' && groups
      await node.publish('orders.placed', { ...message, publisher: node.name }, { headers, handled })
      return 'published'
    }
    default:
      return unreachable(operation)
  }
}

async function read(items: AsyncIterable<{ index: number }>, countMax: number): Promise<number[]> {
  const indexes = []
  for await (const { index } of items) {
    if (indexes.push(index) >= countMax) break
  }
  return indexes
}

async function* generateItems(count: number, payload: string): AsyncIterable<object> {
  for (let index = 0; index < count; index++) yield { index, payload }
}

/** Returns a text that differs for different values. A long text ends in a hash of the rest. */
function describe(value: unknown): string {
  const text = inspect(value, {
    depth: null,
    maxArrayLength: null,
    maxStringLength: 40,
    breakLength: Infinity,
    compact: true,
  })
  return text.length <= 400 ? text : `${text.slice(0, 400)}… ${createHash('sha1').update(text).digest('hex')}`
}
