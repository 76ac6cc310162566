/**
 * The worker program of most suites. It runs one node, handles the requests of the benchmark, and reports timestamped
 * membership and service events.
 */
import { readSync } from 'node:fs'
import { findRealisticService } from '../../harness/realistic-services.ts'
import { sendEvent, serveRequests } from '../../harness/serve-requests.ts'
import {
  type CallOptions,
  createNode,
  isShoalError,
  type Middleware,
  type Registration,
  type ShoalNode,
} from '../../src/index.ts'
import { machineMs } from '../lib/clock.ts'
import { publishAll, Subscribers, waitForSubscribers } from '../lib/event-load.ts'
import { runClosed, runOpen } from '../lib/load.ts'
import type { Observation, SingleCall, Started, WorkerOptions, WorkerRequests } from '../lib/protocol.ts'
import { provideRealistic } from '../lib/realistic.ts'

let node: ShoalNode | undefined
let blocking: NodeJS.Timeout | undefined
let subscribers: Subscribers | undefined
const registrations = new Map<string, Registration>()
let metaVersion = 0
const BATCH_MS = 20
const observations: Observation[] = []

const handlers: WorkerRequests = {
  start,
  async service(change, service) {
    const calledAt = machineMs()
    const registration = registrations.get(service)
    if (change === 'provide') await provide(service)
    else if (registration === undefined) throw new Error(`${service} is not provided here`)
    else if (change === 'pause') await registration.pause()
    else if (change === 'meta') registration.setMeta({ version: ++metaVersion })
    else await registration.stop()
    return calledAt
  },
  async leave() {
    const calledAt = machineMs()
    await started().leave()
    return calledAt
  },
  waitForIdleGossip: quiet,
  async usage() {
    const { userCPUTime, systemCPUTime } = process.resourceUsage()
    const { packetsSent, packetsReceived, packetBytesSent, packetBytesReceived } = started().inspect().membership
    return {
      at: machineMs(),
      cpuMs: (userCPUTime + systemCPUTime) / 1e3,
      rssBytes: process.memoryUsage.rss(),
      packetsSent,
      packetsReceived,
      bytesSent: packetBytesSent,
      bytesReceived: packetBytesReceived,
    }
  },
  closedLoad: (load) => runClosed(started(), load),
  openLoad: (load) => runOpen(started(), load),
  callOnce: (service, nodes) => timeCall(service, { nodes, timeout: 20_000 }),
  async callUntilDelayed(service, count, delayedMs) {
    for (let made = 1; ; made++) {
      const call = await timeCall(service, {})
      if (made >= count || call.ms >= delayedMs || call.error !== undefined) return call
    }
  },
  async waitForInstances(service, count) {
    const limitAt = machineMs() + 10_000
    while (started().getNodes(service).length !== count) {
      if (machineMs() > limitAt) return false
      await pause(5)
    }
    return true
  },
  async enableMetrics() {
    started().metrics()
  },
  async block(blockedMs, periodMs) {
    clearInterval(blocking)
    if (blockedMs > 0) blocking = setInterval(() => spinFor(blockedMs * 1e3), periodMs)
  },
  async freeze() {
    setImmediate(() => readSync(0, new Uint8Array(1)))
  },
  async subscribe(plan) {
    subscribers ??= new Subscribers(started())
    await subscribers.renew(plan)
  },
  async takeReceived() {
    if (subscribers === undefined) throw new Error('no subscribers')
    return subscribers.take()
  },
  async waitForSubscribers(load) {
    await waitForSubscribers(started(), load)
  },
  publish: (load) => publishAll(started(), load),
  async close() {
    await node?.close()
    process.disconnect?.()
  },
}

async function start(options: WorkerOptions): Promise<Started> {
  const { name, cluster, bind, seeds, profile, services, expected, keys, handicapUs } = options
  const calledAt = machineMs()
  const handicap: Middleware = (_context, next) => {
    spinFor(handicapUs)
    return next()
  }
  node = await createNode({
    name,
    cluster,
    bind,
    seeds,
    profile,
    // Without keys, a node in a network namespace needs `insecure`, because its address is not a loopback address.
    ...(keys === undefined ? { insecure: true } : { keys }),
    ...(handicapUs > 0 ? { use: [handicap] } : {}),
  })
  const { running } = node.getServices()
  const readyAt = machineMs()
  watch(node, expected)
  for (const service of services) await provide(service)
  return { calledAt, readyAt, address: node.address, servicesSeen: running.size }
}

function watch(watched: ShoalNode, expected: number | undefined): void {
  const alive = new Set<string>()
  let isComplete = false
  const note = (type: string, name: string): void => {
    observe(`${type} ${name}`)
    if (type === 'suspect' || type === 'leave' || type === 'dead') alive.delete(name)
    else if (type === 'join' || type === 'alive') alive.add(name)
    if (isComplete || alive.size !== expected) return
    isComplete = true
    observe('complete')
  }
  for (const { name, state } of watched.members()) if (state === 'alive') note('join', name)
  watched.on('member', ({ type, member }) => note(type, member.name))
  if (expected !== undefined) watched.on('fault', (error) => isShoalError(error) && observe(`fault ${error.code}`))
  const services = new Set<string>()
  const noteService = (service: string): void => {
    if (!services.has(service) && services.add(service).size === expected) observe('all services')
  }
  for (const service of watched.getServices().running.keys()) noteService(service)
  watched.on('service', ({ type, instance }) => {
    observe(`${type} ${instance.service}`)
    if (type === 'up') noteService(instance.service)
    if (type === 'up' && instance.service.startsWith('late-')) void callNow(instance.service)
  })
}

/** Calls a service that has just appeared, and reports when the call is answered. */
async function callNow(service: string): Promise<void> {
  try {
    await started().callCb(service, 'echo', [service], { timeout: 5_000 })
    observe(`called ${service}`)
  } catch {
    // The benchmark reports every process that never observed a successful call.
  }
}

/** A service of the realistic application gets its contract, and any other name gets the methods that the suites call. */
async function provide(service: string): Promise<void> {
  const realistic = findRealisticService(service)
  if (realistic !== undefined) {
    registrations.set(service, await provideRealistic(started(), realistic))
    return
  }
  const registration = await started().provide(service, {
    echo: (value: unknown) => value,
    size: (value: Uint8Array) => value.length,
    async *items(count: number, bytes: number) {
      const item = new Uint8Array(bytes)
      for (let i = 0; i < count; i++) yield item
    },
  })
  registrations.set(service, registration)
}

/**
 * Waits until the gossip queues are empty in five consecutive polls. One poll is not enough, because an update may be
 * on its way from another node.
 */
async function quiet(limitMs: number): Promise<boolean> {
  const limitAt = machineMs() + limitMs
  for (let idlePolls = 0; idlePolls < 5;) {
    const { rumours, userMessages } = started().inspect().membership.queued
    idlePolls = rumours + userMessages === 0 ? idlePolls + 1 : 0
    if (machineMs() > limitAt) return false
    await pause(50)
  }
  return true
}

function spinFor(us: number): void {
  const until = performance.now() + us / 1e3
  while (performance.now() < until);
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

async function timeCall(service: string, options: CallOptions): Promise<SingleCall> {
  const at = performance.now()
  try {
    await started().callCb(service, 'echo', [0], { ...options, idempotent: true })
    return { ms: performance.now() - at, error: undefined }
  } catch (error) {
    return { ms: performance.now() - at, error: String(error) }
  }
}

function started(): ShoalNode {
  if (node === undefined) throw new Error('not started')
  return node
}

/** Observations are sent in batches. Otherwise IPC would be a large part of the load in a large cluster. */
function observe(what: string): void {
  if (observations.length === 0) setTimeout(flushObservations, BATCH_MS)
  observations.push({ what, at: machineMs() })
}

function flushObservations(): void {
  if (observations.length > 0) sendEvent(observations.splice(0))
}

// Pending observations are sent before each reply, so the parent knows everything that happened before the reply.
const flushing = Object.entries(handlers).map(([name, handler]) => [
  name,
  (...args: unknown[]) => handler(...args).finally(flushObservations),
])
serveRequests(Object.fromEntries(flushing))
