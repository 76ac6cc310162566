/** A node of 1.5.0, the last release that the handshake refuses, in a cluster with a node of this version. */
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../src/index.js'
import { importRelease, isInHistory } from '../support/package/released-versions.js'

const PATIENT = { timeout: 60_000 }

it.skipIf(!isInHistory('1.5.0'))(
  'calls to and from 1.5.0 do not run, and fail with the advice to upgrade',
  async () => {
    const options = { cluster: 'mixed', bind: '127.0.0.1:0' }
    const old = await (await importRelease('1.5.0')).createNode({ ...options, name: 'old' })
    onTestFinished(() => old.close())
    const node = await createNode({ ...options, name: 'new', seeds: [old.address] })
    onTestFinished(() => node.close())
    const faults: Error[] = []
    node.on('fault', (fault) => faults.push(fault))
    const ran: string[] = []
    for (const each of [old, node]) await each.provide(`on-${each.name}`, { run: () => ran.push(each.name) })

    const advice = expect.stringMatching(/'old' runs shoal 1.5 or earlier, .*: upgrade it to 1.8.1 first/)
    for (const [caller, service] of [
      [node, 'on-old'],
      [old, 'on-new'],
    ] as const) {
      await caller.waitForServices([service], PATIENT)
      const refusal = { code: 'UNREACHABLE', executed: 'no', message: advice }
      await expect(caller.callCb(service, 'run', [], PATIENT)).rejects.toMatchObject(refusal)
    }
    expect(ran).toEqual([])
    expect(faults).toContainEqual(
      expect.objectContaining({ code: 'CALLER_REFUSED', reason: 'wrong-version', message: advice }),
    )
  },
)
