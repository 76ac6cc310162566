/** Tests the documents whose keys never repeat, with the real load generator and a peer that inspects each call. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { PeerProcesses } from '../lib/line-process.ts'
import { PEERS_FOLDER } from '../lib/peer-requirements.ts'
import { UNIQUE_KIND } from '../peers/documents.mjs'

/** This peer fails a call that has a key of an earlier call. */
const PEER = `
  import { runCallPeer } from '${pathToFileURL(join(PEERS_FOLDER, 'calls.mjs')).href}'
  const seen = new Set()
  const call = (document, resolved, failed) => {
    const isNew = Object.keys(document).every((key) => !seen.has(key) && seen.add(key))
    setImmediate(isNew ? resolved : failed, document)
  }
  runCallPeer({ connect: async () => call })`

it('no key is sent twice, within a turn or in a later turn', async () => {
  const processes = new PeerProcesses(new ProcessOwner())
  onTestFinished(() => processes.endAll(false))
  const caller = processes.start({ command: process.execPath, args: ['--input-type=module', '-e', PEER] })
  await caller.request({ do: 'connect', addresses: '' }, 'connected')
  for (const count of [1_200, 600]) {
    const command = { do: 'calls', what: UNIQUE_KIND, inFlight: 64, ms: 60_000, count }
    expect(await caller.request(command, 'figures')).toMatchObject({ calls: count, errors: 0 })
  }
})
