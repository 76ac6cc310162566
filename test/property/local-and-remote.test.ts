/**
 * A call gives the same result or the same error on the caller's own node as on another node, whatever the caller and
 * the handler do with their objects afterwards.
 */
import { deserialize, serialize } from 'node:v8'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { temporalName } from '../../src/base/temporal.ts'
import { type CodecChoice, isRpcError, type RpcError, type ShoalNode } from '../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../src/testing/index.ts'
import { describeTemporal, temporalValue } from '../support/rpc/temporal-values.ts'
import { longerForRelease, TEST_SEED } from '../support/suite-size.ts'

class Money {
  cents: unknown
  constructor(cents: unknown) {
    this.cents = cents
  }
  toJSON = (): unknown => this.cents
}
class Account {
  password = 'secret'
  id: unknown
  constructor(id: unknown) {
    this.id = id
  }
  toJSON(): object {
    return { id: this.id }
  }
}

/** Each run needs its own objects, because it changes them. */
type Make = () => unknown

const leaf = fc.oneof(
  fc.oneof(fc.string(), fc.double(), fc.bigInt(), fc.constantFrom(null, undefined, true)).map((value) => () => value),
  fc.nat().map((ms) => () => new Date(ms)),
  temporalValue.map((value) => () => value),
  fc.uint8Array({ maxLength: 100 }).map((bytes) => () => Buffer.from(bytes)),
)
const WRAPPERS: ((inner: unknown) => unknown)[] = [
  (inner) => new Money(inner),
  (inner) => new Account(inner),
  (inner) => new Map([['key', inner]]),
  (inner) => new Set([inner]),
  (inner) => ({ first: inner, again: inner }),
  (inner) => ({ id: inner, [Symbol('metadata')]: 1 }),
  (inner) => Object.assign([inner], { total: 1 }),
  (inner) => Object.assign(new RangeError('low'), { data: inner, status: 400 }),
]
const UNSENDABLE: Make[] = [
  () => () => 1,
  () => new (class Entity {})(),
  () => ({ id: 1, [Symbol.for('or')]: [] }),
  () => {
    const cycle: unknown[] = []
    cycle.push(cycle)
    return cycle
  },
]
const { value } = fc.letrec<{ value: Make }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    { weight: 4, arbitrary: leaf },
    { weight: 1, arbitrary: fc.constantFrom(...UNSENDABLE) },
    { weight: 4, arbitrary: fc.array(tie('value'), { maxLength: 3 }).map((all) => () => all.map((make) => make())) },
    {
      weight: 4,
      arbitrary: fc.tuple(tie('value'), tie('value')).map(([a, b]) => () => ({ id: a(), rows: b() })),
    },
    {
      weight: 6,
      arbitrary: fc.tuple(fc.constantFrom(...WRAPPERS), tie('value')).map(
        ([wrap, a]) =>
          () =>
            wrap(a()),
      ),
    },
  ),
}))

/** Each step descends into a part of the value, and changes the container that it leaves. */
const change = fc.array(fc.nat(5), { minLength: 1, maxLength: 4 })

function apply(value: unknown, [step, ...rest]: readonly number[]): void {
  if (typeof value !== 'object' || value === null || step === undefined || temporalName(value) !== undefined) return
  const parts = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value)
  apply(parts[step % parts.length], rest)
  if (value instanceof Date) value.setTime(step)
  else if (value instanceof Uint8Array) value.fill(step)
  else if (value instanceof Map || value instanceof Set) value.clear()
  else if (Array.isArray(value)) value.splice(0, step, 'changed')
  else Object.assign(value, { id: step, cents: step })
}

interface Program {
  readonly make: Make
  readonly byCaller: readonly number[]
  readonly byHandler: readonly number[]
}

/** A caller and a provider with the same name, so that both placements give the same messages. */
class Scene {
  program: Program = { make: () => undefined, byCaller: [], byHandler: [] }
  /** The objects that the provider has handed out or received. */
  readonly kept: unknown[] = []
  readonly net: TestNetwork = createTestNetwork({ seed: 1, latencyMs: 1 })
  caller!: ShoalNode

  async start(isLocal: boolean, codec: CodecChoice): Promise<this> {
    const options = { rpc: { codec }, logger: { debug() {}, info() {}, warn() {}, error() {} } }
    const provider = await this.net.node({ name: 'shop', ...options })
    this.caller = isLocal ? provider : await this.net.node({ name: 'web', ...options })
    const keep = (value: unknown): unknown => this.kept[this.kept.push(value) - 1]
    const take = async (value: unknown): Promise<void> => {
      await this.net.sleep(1)
      apply(keep(value), this.program.byHandler)
    }
    const scene = this
    await this.net.run(
      provider.provide('values', {
        take,
        give: () => keep(this.program.make()),
        fail: () => Promise.reject(Object.assign(new Error('low'), { data: keep(this.program.make()) })),
        async upload(items: AsyncIterable<unknown>) {
          for await (const item of items) await take(item)
        },
        async *list(first: unknown) {
          await take(first)
          const item = keep(scene.program.make())
          yield item
          apply(item, scene.program.byHandler)
          yield item
        },
      }),
    )
    await this.net.run(provider.subscribe('values.changed', take))
    await this.net.settled()
    return this
  }

  /** Returns everything that both sides can see after the program has run. */
  async run(way: Way, program: Program): Promise<unknown> {
    this.program = program
    const mine = program.make()
    const answer = Promise.resolve(way(this.caller, mine, program)).catch(summaryOf)
    apply(mine, program.byCaller)
    const received = await this.net.run(answer)
    await this.net.advance(10)
    apply(received, program.byCaller)
    for (const value of this.kept) apply(value, program.byHandler)
    return withoutFunctions({ mine, received, kept: this.kept.splice(0) })
  }
}

function summaryOf(error: RpcError): object {
  if (!isRpcError(error)) throw error
  return { data: error.remote?.data, error: [error.code, error.executed, error.message, error.remote?.name] }
}

/** Functions are compared by identity, and each run has its own. */
function withoutFunctions(value: unknown, seen = new Set<unknown>()): unknown {
  if (typeof value === 'function') return 'a function'
  if (typeof value !== 'object' || value === null || value instanceof Date || value instanceof Uint8Array) return value
  if (temporalName(value) !== undefined) return describeTemporal(value)
  if (seen.has(value)) return 'a shared object'
  seen.add(value)
  const parts = value instanceof Map || value instanceof Set ? [...value] : Object.entries(value)
  return [value.constructor?.name, ...parts.map((part) => [part].flat().map((each) => withoutFunctions(each, seen)))]
}

type Way = (caller: ShoalNode, mine: unknown, program: Program) => Promise<unknown>

async function readAll(items: AsyncIterable<unknown>): Promise<unknown[]> {
  const all = []
  for await (const item of items) all.push(item)
  return all
}

async function* changedAfterYield({ make, byCaller }: Program): AsyncGenerator<unknown> {
  const item = make()
  yield item
  apply(item, byCaller)
}

const WAYS: Record<string, Way> = {
  arguments: (caller, mine) => caller.callCb('values', 'take', [mine]),
  'the arguments of a one-way call': (caller, mine) => caller.callCb('values', 'take', [mine], { oneWay: true }),
  'the arguments of a broadcast': async (caller, mine) =>
    (await caller.callCbAll('values', 'take', [mine])).map((result) => result.ok || summaryOf(result.error)),
  results: (caller) => caller.remote('values', 'give', []),
  'error data': (caller) => caller.remote('values', 'fail', []),
  'the arguments and items of a stream': (caller, mine) => readAll(caller.streamCb('values', 'list', [mine])),
  'the items of an upload': (caller, _, program) => caller.callCb('values', 'upload', [changedAfterYield(program)]),
  'event data': (caller, mine) => caller.publish('values.changed', mine),
}
const CODECS: Record<string, CodecChoice> = {
  'application types': { types: { Account: { class: Account, from: ({ id }: Account) => new Account(id) } } },
  msgpack: 'msgpack',
  'a custom codec': { name: 'v8', encode: (value) => serialize(value), decode: (bytes) => deserialize(bytes) },
}

describe.each(Object.entries(CODECS))('with %s, a local and a remote call agree', (_, codec) => {
  it.each(Object.entries(WAYS))('on %s', async (_, way) => {
    const [local, remote] = [await new Scene().start(true, codec), await new Scene().start(false, codec)]
    await using _local = local.net
    await using _remote = remote.net
    const agree = async (program: Program): Promise<void> => {
      expect(await local.run(way, program)).toEqual(await remote.run(way, program))
    }
    await fc.assert(fc.property(fc.record({ make: value, byCaller: change, byHandler: change }), agree), {
      seed: TEST_SEED,
      numRuns: longerForRelease(40, 1_000),
    })
  })
})
