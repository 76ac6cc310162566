/**
 * The load generator that all Node.js peers share, so that they use the same payloads and loops. A peer provides
 * `serve(count)`, which resolves to its addresses, and `connect(addresses)`, which resolves to `call(payload, resolved,
 * failed)`. The loops use callbacks, so that a peer without promises does not pay for them.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import 'zod/compile'
import { invalidOrders, newOrders } from '../../harness/orders.mjs'
import { newDocuments, UNIQUE_KIND } from './documents.mjs'
import { newHeaders } from './production.mjs'
import { cpuUs, serveCommands } from './program.mjs'
import { runStream } from './streams.mjs'

const SAMPLES_MAX = 2_000_000
const ERRORS_MAX = 100
/**
 * Local calls never yield to the event loop, so the loop yields after this many calls to keep timers and sockets
 * running.
 */
const LOCAL_BURST = 1_024

/** Each function returns the values that the calls of a measurement send in rotation. `documents.mjs` has more. */
const PAYLOADS = {
  order: newOrders,
  pacedOrder: newOrders,
  small: () => [{ id: 1, name: 'alice', tags: ['a', 'b'], n: 3.14 }],
  rows: () => [Array.from({ length: 50 }, (_, i) => newRow(i))],
  /** About 1 kB in JSON. */
  localRows: () => [Array.from({ length: 7 }, (_, i) => newRow(i))],
  string: () => [{ text: 'x'.repeat(65_536) }],
  /** 16 MiB minus room for an envelope. */
  bulk: () => [Buffer.alloc(16_777_216 - 4_096, 7)],
}

/** Only a peer that delivers `Date` values can echo these rows. */
function newRow(i) {
  return {
    id: i,
    name: `user-${i}`,
    email: `user-${i}@example.com`,
    active: i % 3 !== 0,
    score: i * 1.5,
    tags: ['red', 'green'],
    createdAt: new Date(1.7e12 + i * 60_000),
  }
}

/**
 * The optional `connectLocal` resolves to a function that calls the program's own service. The `local` measurement
 * times each such call, and `localRate` and `localRows` only count them. `besideBulk` times small calls while the same connection
 * carries large values. `streams.mjs` describes `streams`. A peer that only moves bytes sets `isRaw`.
 * `format` names the representation of orders, as `harness/orders.mjs` describes. `usage` returns further counters for
 * the report of the command `cpu`.
 */
export function runCallPeer({ serve, connect, connectLocal, streams, usage, isRaw = false, format = 'json' }) {
  let call
  const payloads = new Map()
  /** The CPU time spent on generating documents during measurements. It is not part of the reported CPU time. */
  let generatingUs = 0
  /** Creates and verifies each payload once, so that the turns of a measurement spend their time on calls. */
  const payloadsOf = async (name) => {
    if (!payloads.has(name)) {
      const created = PAYLOADS[name]?.(format) ?? newDocuments(name)
      const values = created.map((value) => (isRaw ? bytesOf(name, value) : value))
      for (const value of values) await checkEcho(call, value)
      if (name === 'order' && !isRaw) await checkValidation(call, format)
      payloads.set(name, values)
    }
    return payloads.get(name)
  }
  /** Alternates between generating documents and sending each of them once. No call runs during the generation. */
  const runUnique = async (inFlight, ms, count) => {
    const total = { calls: 0, errors: 0, seconds: 0 }
    while (total.seconds * 1_000 < ms && total.calls < count && total.errors === 0) {
      const before = cpuUs()
      const values = newDocuments(UNIQUE_KIND)
      generatingUs += cpuUs() - before
      const figures = await runParallel({ call, values, burst: Infinity, ms: Infinity }, inFlight, values.length)
      for (const key of Object.keys(total)) total[key] += figures[key]
    }
    return total
  }
  serveCommands({
    serve: async ({ count }) => ({ event: 'ready', addresses: (await serve(count)).join(',') }),
    connect: async ({ addresses }) => {
      call = await connect(addresses.split(','))
      return { event: 'connected' }
    },
    cpu: () => ({ event: 'cpu', us: cpuUs() - generatingUs, ...usage?.() }),
    memory: () => ({ event: 'memory', rss: process.memoryUsage.rss() }),
    calls: async ({ what, inFlight, perSecond, ms, warmupMs, count = Infinity }) => {
      if (perSecond > 0) return { event: 'figures', ...(await runPaced(call, await payloadsOf(what), perSecond, ms)) }
      const local = what.startsWith('local')
      const values = await payloadsOf(['local', 'localRate', 'besideBulk'].includes(what) ? 'small' : what)
      if (what === UNIQUE_KIND) return { event: 'figures', ...(await runUnique(inFlight, ms, count)) }
      const loop = { call: local ? await connectLocal() : call, values, burst: local ? LOCAL_BURST : Infinity }
      const isTimed = inFlight === 1 && (!local || what === 'local')
      const run = isTimed ? runSequential : (counted) => runParallel(counted, inFlight, count)
      const [bulk] = what === 'besideBulk' ? await payloadsOf('bulk') : []
      const stop = bulk === undefined ? () => {} : repeat(() => callOnce(call, bulk))
      if (warmupMs > 0) await run({ ...loop, ms: warmupMs })
      const figures = await run({ ...loop, ms })
      await stop()
      return { event: 'figures', ...figures }
    },
    stream: async ({ what, perSecond, ms, warmupMs }) => ({
      event: 'figures',
      ...(await runStream({ what, move: streams[what], call, perSecond, ms, warmupMs })),
    }),
  })
}

/** Returns as many bytes as the value has in JSON, including the headers of the production profile. */
function bytesOf(name, value) {
  if (Buffer.isBuffer(value)) return value
  return Buffer.from(JSON.stringify(name === 'order' ? [newHeaders(), value] : value))
}

/** Repeats `work` until the returned function is called. */
function repeat(work) {
  let over = false
  const running = (async () => {
    while (!over) await work()
  })()
  return () => {
    over = true
    return running
  }
}

function callOnce(call, payload) {
  return new Promise((resolve, reject) => call(payload, resolve, reject))
}

/** Verifies one echo, because measurements of a peer that returns wrong data would be meaningless. */
async function checkEcho(call, payload) {
  const value = await callOnce(call, payload)
  const isSame = Buffer.isBuffer(payload)
    ? Buffer.compare(payload, value) === 0
    : isDeepStrictEqual(comparable(value), comparable(payload))
  if (!isSame) throw new Error('the echo differs from what was sent')
}

/** Removes undefined properties, which stand for the absent fields of Protocol Buffers. */
function comparable(value) {
  if (Array.isArray(value)) return value.map(comparable)
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  const entries = Object.entries(value).filter(([, item]) => item !== undefined)
  return Object.fromEntries(entries.map(([key, item]) => [key, comparable(item)]))
}

/** Verifies that the server validates orders, down to the last item. */
async function checkValidation(call, format) {
  for (const [fault, order] of invalidOrders(format)) {
    const isAccepted = await callOnce(call, order).then(
      () => true,
      () => false,
    )
    if (isAccepted) throw new Error(`the server accepted an order with ${fault}`)
  }
}

/** Makes `perSecond` calls per second, so that both processes are idle between the calls. */
async function runPaced(call, values, perSecond, ms) {
  const startedAt = performance.now()
  const calls = Math.ceil((perSecond * ms) / 1_000)
  for (let i = 1; i <= calls; i++) {
    await pause(Math.max(0, startedAt + (1_000 * i) / perSecond - performance.now()))
    await callOnce(call, values[i % values.length])
  }
  return { calls }
}

/** Makes one call at a time, and times each call. */
function runSequential({ call, values, burst, ms }) {
  const samples = new Float64Array(Math.min(SAMPLES_MAX, Math.ceil(ms * 2_000)))
  const startedAt = performance.now()
  const endAt = startedAt + ms
  return new Promise((resolve) => {
    let calls = 0
    let errors = 0
    const sentAt = new Float64Array(1)
    const next = () => {
      sentAt[0] = performance.now()
      call(values[calls % values.length], resolved, failed)
    }
    const goOn = (now) => {
      if (now >= endAt || calls === samples.length || errors >= ERRORS_MAX) finish(now)
      else if (calls % burst === 0) setImmediate(next)
      else next()
    }
    const resolved = () => {
      const now = performance.now()
      samples[calls++] = now - sentAt[0]
      goOn(now)
    }
    const failed = () => {
      errors++
      goOn(performance.now())
    }
    const finish = (now) => {
      const sorted = samples.subarray(0, calls).sort()
      const micros = (q) => (sorted[Math.min(calls - 1, Math.ceil(q * calls) - 1)] ?? Number.NaN) * 1_000
      resolve({ calls, errors, seconds: (now - startedAt) / 1_000, p50: micros(0.5), p99: micros(0.99) })
    }
    next()
  })
}

/**
 * Keeps `inFlight` calls running, for `ms` or until `callsMax` calls have been sent. The calls are only counted, because
 * reading the clock would cost as much as a call.
 */
function runParallel({ call, values, burst, ms }, inFlight, callsMax = Infinity) {
  const startedAt = performance.now()
  const endAt = startedAt + ms
  return new Promise((resolve) => {
    let calls = 0
    let errors = 0
    let open = inFlight
    let stopped = false
    let sent = 0
    const next = () => call(values[sent++ % values.length], resolved, failed)
    const goOn = () => {
      if (((calls + errors) & 63) === 0) stopped = performance.now() >= endAt || errors >= ERRORS_MAX
      if (sent >= callsMax) stopped = true
      if (!stopped && calls % burst === 0) setImmediate(next)
      else if (!stopped) next()
      else if (--open === 0) resolve({ calls, errors, seconds: (performance.now() - startedAt) / 1_000 })
    }
    const resolved = () => {
      calls++
      goOn()
    }
    const failed = () => {
      errors++
      goOn()
    }
    for (let i = 0; i < inFlight; i++) next()
  })
}
