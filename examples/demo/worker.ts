/** A child process of the demo. It runs one node, executes commands from its parent and reports membership events. */
import { createNode, type ShoalNode } from '../../src/index.ts'
import { Prices, type PricesClient } from './contract.ts'
import type { CallTally, Command, Report } from './protocol.ts'

interface FinishedCall {
  readonly startedAt: number
  readonly endedAt: number
  readonly servedBy?: string
  readonly error?: string
}

const CENTS: Readonly<Record<string, number>> = { herring: 199, sprat: 89, sardine: 149 }
const PAUSE_BETWEEN_CALLS_MS = 2
const QUOTES = 500

let node: ShoalNode | undefined
let prices: PricesClient | undefined
let endCalls: ((since: number) => Promise<CallTally>) | undefined

function send(report: Report): void {
  process.send?.(report)
}

function machineMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

async function start({ name, seeds, provides }: Extract<Command, { kind: 'start' }>): Promise<void> {
  const startedAt = machineMs()
  node = await createNode({ cluster: 'demo', name, seeds, bind: '127.0.0.1:0' })
  const tookMs = machineMs() - startedAt
  const services = [...node.getServices().running.keys()]
  for (const member of node.members()) send({ kind: 'member', type: 'join', member: member.name, at: machineMs() })
  node.on('member', ({ type, member }) => send({ kind: 'member', type, member: member.name, at: machineMs() }))
  prices = node.stub(Prices)
  if (provides) {
    await node.provide(Prices, {
      quote: (item) => ({ item, cents: CENTS[item] ?? 0, servedBy: name }),
    })
  }
  send({ kind: 'started', address: node.address, startedAt, tookMs, services })
}

/** Reports the median latency of many calls, because the first calls open the connection and run unoptimized code. */
async function quote(): Promise<void> {
  const micros: number[] = []
  let servedBy = 'nobody'
  for (let i = 0; i < QUOTES; i++) {
    const startedAt = machineMs()
    servedBy = (await prices?.quote('herring'))?.servedBy ?? 'nobody'
    micros.push((machineMs() - startedAt) * 1_000)
  }
  micros.sort((a, b) => a - b)
  send({ kind: 'quoted', servedBy, micros: micros[QUOTES / 2] ?? Number.NaN })
}

/**
 * Makes sequential calls, which shoal balances across the providers. The returned function stops the calls, and counts
 * those that were in flight at `since` or started later.
 */
function beginCalls(client: PricesClient): (since: number) => Promise<CallTally> {
  let running = true
  const calls: FinishedCall[] = []
  const loop = async (): Promise<void> => {
    while (running) {
      const startedAt = machineMs()
      const outcome = await client.quote('sprat').then(
        ({ servedBy }) => ({ servedBy }),
        (error: unknown) => ({ error: String(error) }),
      )
      calls.push({ startedAt, endedAt: machineMs(), ...outcome })
      await new Promise((resolve) => setTimeout(resolve, PAUSE_BETWEEN_CALLS_MS))
    }
  }
  const done = loop()
  return async (since) => {
    running = false
    await done
    return tallyOf(calls.filter(({ endedAt }) => endedAt >= since))
  }
}

function tallyOf(calls: readonly FinishedCall[]): CallTally {
  const failed = calls.flatMap(({ error }) => error ?? [])
  const servedBy: Record<string, number> = {}
  for (const { servedBy: name } of calls) if (name !== undefined) servedBy[name] = (servedBy[name] ?? 0) + 1
  const slowestMs = Math.max(0, ...calls.map(({ startedAt, endedAt }) => endedAt - startedAt))
  return { ok: calls.length - failed.length, failed, servedBy, slowestMs }
}

async function execute(command: Command): Promise<void> {
  switch (command.kind) {
    case 'start':
      return start(command)
    case 'quote':
      return quote()
    case 'begin-calls':
      if (prices !== undefined) endCalls = beginCalls(prices)
      return send({ kind: 'begun' })
    case 'end-calls':
      if (endCalls !== undefined) send({ kind: 'tally', tally: await endCalls(command.since) })
      return
    case 'view': {
      const members = Object.fromEntries((node?.members() ?? []).map((member) => [member.name, member.state]))
      return send({ kind: 'view', members, providers: node?.getNodes(Prices) ?? [] })
    }
    case 'leave':
      await node?.leave()
      return send({ kind: 'left' })
    case 'close':
      await node?.close()
      process.disconnect?.()
  }
}

process.on('message', (command: Command) => {
  execute(command).catch((error: unknown) => send({ kind: 'failed', message: String(error) }))
})
process.on('disconnect', () => process.exit(0))
