/** Starts the shoal peer with a library whose `createNode` throws its options. */
import { afterEach, expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.js'
import { callPeers } from '../lib/call-peers.js'
import { type Launch, PeerProcesses } from '../lib/line-process.js'

const LIBRARY = `data:text/javascript,${encodeURIComponent(`
  export const createNode = (options) => { throw new Error('options: ' + Object.entries(options).join(' ')) }
  export const defineService = () => {}
  export const method = () => {}
`)}`

const owner = new PeerProcesses(new ProcessOwner())
const shoal = callPeers(LIBRARY, 'test').find(({ name }) => name === 'shoal')!

afterEach(() => owner.endAll(false))

const optionsOf = (launch: Launch): Promise<string> =>
  owner.start(launch).request({ do: 'serve', count: 1 }, 'ready').then(String, String)

it('the comparison with other systems creates its nodes with the option `defaults`', async () => {
  expect(await optionsOf(shoal.launch('callee'))).toMatch(/options: .*defaults,1\.5/)
})

it('the same program omits the option unless it is asked for, because releases before 1.5 reject it', async () => {
  const env = { BENCH_SHOAL_ENTRY: LIBRARY, BENCH_SHOAL_CLUSTER: 'test' }
  const options = await optionsOf({ ...shoal.launch('callee'), env })
  expect(options).toContain('options: ')
  expect(options).not.toContain('defaults')
})
