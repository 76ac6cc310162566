/** Tests a process that restarts with the same name and port, as it would under a supervisor. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import type { View } from '../../support/nodes/node-protocol.ts'

const TUNING = { probeIntervalMs: 400, probeTimeoutMs: 200 } as const
const OPTIONS = { profile: 'local', tuning: TUNING } as const

let processes: NodeProcesses
let watchers: NodeProcess[]
let seed: string
let address: string
let restarting: NodeProcess

beforeAll(async () => {
  processes = await NodeProcesses.prepare()
  const first = await processes.start('watcher-1', OPTIONS)
  seed = first.address
  const second = await processes.start('watcher-2', { ...OPTIONS, seeds: [seed] })
  watchers = [first.process, second.process]
  ;({ process: restarting, address } = await processes.start('phoenix', { ...OPTIONS, seeds: [seed] }))
  await restarting.request('provide', 'fire')
  await restarting.request('provide', 'old')
  await processes.untilAll('both watchers know the services', watchers, isUp)
})

afterAll(() => processes?.stop())

it('a node that restarts before its failure is detected is listed with only its new services', async () => {
  await restarting.kill()
  await restart(['fire'])
  await processes.untilAll('both watchers know what it offers now', watchers, (view) => {
    return isUp(view) && view.services['old'] === undefined
  })
  await answersEveryone()
})

it('a node that restarts after it was declared dead is listed with its services again', async () => {
  await restarting.kill()
  await processes.untilAll('both watchers see it dead', watchers, ({ members, services }) => {
    return members['phoenix'] === 'dead' && services['fire'] === undefined
  })
  await restart(['fire', 'new'])
  await processes.untilAll('both watchers know its services', watchers, (view) => {
    return isUp(view) && view.services['new']?.join() === 'phoenix'
  })
  await answersEveryone()
})

it('a node that restarts after it left is listed with its services again', async () => {
  await restarting.request('leave')
  await processes.untilAll('both watchers see that it left', watchers, ({ members, services }) => {
    return members['phoenix'] === 'left' && services['fire'] === undefined
  })
  await restarting.kill()
  await restart(['fire'])
  await processes.untilAll('both watchers know its services', watchers, isUp)
  await answersEveryone()
})

it('a node that restarts three times in quick succession is listed with the services of its last start', async () => {
  for (let life = 1; life <= 3; life++) {
    await restarting.kill()
    await restart(['fire', `life-${life}`])
  }
  await processes.untilAll('both watchers know the last life only', watchers, (view) => {
    return isUp(view) && Object.keys(view.services).sort().join() === 'fire,life-3'
  })
  await answersEveryone()
})

async function restart(services: readonly string[]): Promise<void> {
  const options = { ...OPTIONS, seeds: [seed], bind: address }
  const started = await processes.start('phoenix', options)
  expect(started.address).toBe(address)
  restarting = started.process
  for (const service of services) await restarting.request('provide', service)
}

function isUp({ members, services }: View): boolean {
  return members['phoenix'] === 'alive' && services['fire']?.join() === 'phoenix'
}

/** Checks that each watcher's call is answered by the current process. */
async function answersEveryone(): Promise<void> {
  for (const watcher of watchers) {
    const by = await watcher.request('call', 'fire', 'who', [])
    expect(by).toEqual({ node: 'phoenix', pid: restarting.pid })
  }
}
