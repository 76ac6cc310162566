/** A hot key in a cluster with 1.5.0, which closes a connection if a request has the hash of a key. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import * as current from '../../src/index.js'
import { importRelease, isInHistory } from '../support/package/released-versions.js'

const EDIT_MS = 25

it.skipIf(!isInHistory('1.5.0')).each(['1.5.0', 'this version'])(
  'a provider of %s sheds a hot key for callers of both versions, and then recovers',
  { timeout: 120_000 },
  async (version) => {
    const released = await importRelease('1.5.0')
    const start = async (shoal: typeof released, seeds: string[]): Promise<current.ShoalNode> => {
      const node = await shoal.createNode({ defaults: '1.5', cluster: 'chat', bind: '127.0.0.1:0', seeds })
      onTestFinished(() => node.close())
      return node.on('fault', () => {})
    }
    const server = await start(version === '1.5.0' ? released : current, [])
    const tails = new Map<string, Promise<string>>()
    const edit = (room: string): Promise<string> => {
      const done = Promise.resolve(tails.get(room)).then(() => sleep(EDIT_MS, room))
      tails.set(room, done)
      return done
    }
    await server.provide('rooms', { edit })
    const callers = [await start(released, [server.address]), await start(current, [server.address])]
    for (const caller of callers) await caller.waitForServices(['rooms'])

    const codes = new Set<string>()
    const shedCallers = new Set<current.ShoalNode>()
    const call = (caller: current.ShoalNode, key: string): Promise<unknown> =>
      caller.callCb('rooms', 'edit', [key], { key, timeout: 2_000 }).catch((error: current.RpcError) => {
        codes.add(error.code)
        if (error.limit === 'adaptive') shedCallers.add(caller)
      })
    const calls: Promise<unknown>[] = []
    // Two callers offer twice the capacity of the hot key.
    for (let tick = 0; tick < 2_000 && shedCallers.size < 2; tick++) {
      for (const caller of callers) calls.push(call(caller, 'lobby'))
      if (tick % 5 === 0) calls.push(call(callers[tick % 2]!, `room-${tick}`))
      await sleep(EDIT_MS)
    }
    expect(await Promise.all(calls)).toContain('lobby')
    expect(shedCallers.size).toBe(2)
    expect([...codes].filter((code) => code !== 'DEADLINE_EXCEEDED')).toEqual(['OVERLOADED'])
    await tails.get('lobby')
    for (const caller of callers)
      expect(await caller.callCb('rooms', 'edit', ['lobby'], { key: 'lobby' })).toBe('lobby')
  },
)
