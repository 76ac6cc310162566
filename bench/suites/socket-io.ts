/**
 * The `socket-io` suite. It measures how the cost of a broadcast grows with the number of servers, and how soon a
 * killed server is removed. This process is the sending server. The servers have no clients, so the results cover only
 * the adapter.
 */

import { setTimeout as pause } from 'node:timers/promises'
import { Server } from 'socket.io'
import type { ManagedProcess } from '../../harness/process.ts'
import { createNode, type ShoalNode } from '../../src/index.ts'
import { createAdapter } from '../../src/socket-io/index.ts'
import { machineMs } from '../lib/clock.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { SocketIoRequests } from '../workers/socket-io.ts'

const SERVICE = 'shoal.socket.io.chat'
const SIZES = [10, 100, 500]
const MESSAGE = { user: 'ada', room: 'lobby', at: 1_735_689_600_000, text: 'x'.repeat(60) }
const START_MS = 300_000
const SETTLE_MS = 2_000
const IDLE_MS = 3_000
/**
 * `together` is the number of broadcasts per turn of the event loop. `deliveries` is the approximate number of
 * deliveries measured.
 */
const LOADS = [
  { column: 'one at a time', together: 1, deliveries: 10_000 },
  { column: '100 at a time', together: 100, deliveries: 100_000 },
]

type ServerProcess = ManagedProcess<SocketIoRequests>

interface Scene {
  readonly node: ShoalNode
  readonly io: Server
  readonly others: readonly ServerProcess[]
}

export const socketIoSuite: Suite = {
  name: 'socket-io',
  description: 'Socket.IO: broadcast cost with 10, 100 and 500 servers (--quick: 10); time to remove a killed server',
  plan: ({ quick, repeats }) => ({ steps: 2 * repeats + (quick ? 1 : SIZES.length), seconds: quick ? 45 : 500 }),
  run: runSocketIo,
}

async function runSocketIo(bench: Bench): Promise<void> {
  const file = await bench.program('socket-io')
  const within = (what: string, counts: readonly number[], work: (scene: Scene) => Promise<void>): Promise<void> =>
    bench.attempt(what, async () => {
      bench.step(what)
      const cluster = `socket-io-${process.pid}-${Math.round(machineMs())}`
      const node = await createNode({ cluster, bind: '127.0.0.1:0' })
      const io = new Server({ adapter: createAdapter(node, { name: 'chat' }) })
      const others = counts.map((count) =>
        bench.owner.fork<SocketIoRequests>(file, { args: [cluster, node.address, String(count)] }),
      )
      try {
        const min = counts.reduce((sum, count) => sum + count, 1)
        await Promise.all(others.map((other) => other.requestWithin(START_MS, 'cpuUsage')))
        await node.waitForServices([SERVICE], { min, timeout: START_MS })
        await pause(SETTLE_MS + 40 * min)
        await work({ node, io, others })
      } finally {
        for (const other of others) other.signal('SIGKILL')
        await node.close()
      }
    })
  for (let left = bench.options.repeats; left > 0; left--)
    for (const row of ['during fetchSockets', 'at rest'])
      await within(`a kill ${row}`, [1, 1], (scene) => kill(bench, scene, row))
  for (const size of bench.options.quick ? SIZES.slice(0, 1) : SIZES)
    await within(`${size} servers`, [size - 1], (scene) => broadcast(bench, scene, size))
  bench.note('\nEach server has its own node and sockets. In the broadcast runs, all receivers share one process.')
  bench.note('Costs are CPU time, minus the CPU time of an equally long idle period.')
}

async function kill(bench: Bench, { node, io, others }: Scene, row: string): Promise<void> {
  for (let left = 500; left > 0; left--) await io.fetchSockets()
  if (row === 'at rest') await pause(SETTLE_MS)
  const out = new Promise<void>((resolve) => node.on('service', ({ type }) => type === 'down' && resolve()))
  const at = machineMs()
  others[1]?.signal('SIGKILL')
  if (row === 'at rest') await out
  else while (node.getNodes(SERVICE).length > 2) await io.fetchSockets()
  const value = machineMs() - at
  bench.record({
    table: 'One of three servers is killed',
    row,
    column: 'out after',
    unit: 'ms',
    better: 'lower',
    value,
  })
}

async function broadcast(bench: Bench, { io, others }: Scene, size: number): Promise<void> {
  const add = (table: string, column: string, unit: string, value: number): void =>
    bench.record({ table, row: `${size} servers`, column, unit, better: 'lower', value })
  const spent = (work: () => Promise<unknown>) => timesOf(others[0] as ServerProcess, work)
  const send = async (rounds: number, together: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      for (let left = together; left > 0; left--) io.to('lobby').emit('message', MESSAGE)
      await pause((size * Math.sqrt(together)) / 10) // Keeps the rounds from being batched.
    }
    await io.timeout(START_MS).fetchSockets() // On a busy machine, the next line alone would time out.
    const counts: number[] = await io.serverSideEmitWithAck('count')
    const complete = counts.filter((count) => count === rounds * together).length
    if (complete !== size - 1) bench.miss(`${complete} of ${size - 1} servers got every broadcast`)
  }
  const before = await spent(() => pause(IDLE_MS))
  add('Beside broadcasts', 'at rest, no streams', '% of a core', (100 * before.sender) / before.wall)
  await io.timeout(START_MS).fetchSockets() // Opens the streams.
  await send(10, 100)
  await pause(SETTLE_MS)
  for (let left = bench.options.repeats; left > 0; left--) {
    const rest = await spent(() => pause(IDLE_MS))
    add('Beside broadcasts', 'at rest, streams open', '% of a core', (100 * rest.sender) / rest.wall)
    add('Beside broadcasts', 'fetchSockets', 'ms', (await spent(() => io.fetchSockets())).wall)
    for (const { column, together, deliveries } of LOADS) {
      const rounds = Math.max(10, Math.round(deliveries / together / size))
      const { sender, receivers, wall } = await spent(() => send(rounds, together))
      const each = (ms: number, atRest: number): number =>
        (1_000 * (ms - (atRest * wall) / rest.wall)) / rounds / together
      add('A broadcast costs its sender', column, 'µs', each(sender, rest.sender))
      // The receiver's cost does not depend on the size, and the gossip of many nodes in one process would hide it.
      if (size === SIZES[0])
        add('A broadcast costs each receiver', column, 'µs', each(receivers, rest.receivers) / (size - 1))
    }
  }
}

/** Returns the CPU time of this process, the CPU time of the other process and the elapsed time, all in ms. */
async function timesOf(other: ServerProcess, work: () => Promise<unknown>) {
  const ms = ({ user, system }: NodeJS.CpuUsage): number => (user + system) / 1_000
  const ofOther = async (): Promise<number> => ms(await other.requestWithin(START_MS, 'cpuUsage'))
  const [receivers, sender, wall] = [await ofOther(), ms(process.cpuUsage()), machineMs()]
  await work()
  return { wall: machineMs() - wall, sender: ms(process.cpuUsage()) - sender, receivers: (await ofOther()) - receivers }
}
