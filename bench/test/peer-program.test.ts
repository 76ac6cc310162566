/** Tests the line protocol with the `raw` peer, which needs no installed package. */

import { join } from 'node:path'
import { afterEach, expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { PeerProcesses } from '../lib/line-process.ts'
import { PEERS_FOLDER } from '../lib/peer-requirements.ts'

const owner = new PeerProcesses(new ProcessOwner())
const RAW = { command: process.execPath, args: [join(PEERS_FOLDER, 'raw/raw.mjs')] }

afterEach(() => owner.endAll(false))

it('a peer serves and makes calls on command, and exits when its stdin closes', async () => {
  const [callee, caller] = [owner.start(RAW), owner.start(RAW)]
  const { addresses } = await callee.request({ do: 'serve', count: 2 }, 'ready')
  await caller.request({ do: 'connect', addresses: String(addresses) }, 'connected')
  for (const what of ['small', 'string', 'bulk']) {
    const figures = await caller.request({ do: 'calls', what, inFlight: 1, ms: 50, warmupMs: 1 }, 'figures')
    expect(figures).toMatchObject({ errors: 0, calls: expect.any(Number), p50: expect.any(Number) })
    expect(figures['calls']).toBeGreaterThan(0)
  }
  const counted = await caller.request({ do: 'calls', what: 'small', inFlight: 64, ms: 50, warmupMs: 1 }, 'figures')
  expect(Number(counted['calls'])).toBeGreaterThanOrEqual(64)
  await Promise.all([callee.end(), caller.end()])
  expect([callee.isRunning, caller.isRunning]).toEqual([false, false])
})

it('a command that throws in the peer is rejected with the error message', async () => {
  const caller = owner.start(RAW)
  const order = { do: 'calls', what: 'small', inFlight: 1, ms: 50, warmupMs: 1 }
  await expect(caller.request(order, 'figures')).rejects.toThrow(/calls: .*not a function/)
})

it('a command for a program that does not exist is rejected with the reason', async () => {
  const missing = owner.start({ command: 'no-such-program-of-a-peer', args: [] })
  await expect(missing.request({ do: 'serve', count: 1 }, 'ready')).rejects.toThrow(/ENOENT|not running/)
})
