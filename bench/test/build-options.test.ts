/** Checks the options that each build gets. The programs load a library whose `createNode` throws its options. */
import { afterEach, expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.js'
import { optionsFor } from '../../harness/release-options.js'
import { isInHistory } from '../../harness/releases.js'
import { callPeers, nodeProgram } from '../lib/call-peers.js'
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

it('the comparison with other systems creates its nodes without the option `defaults`', async () => {
  const options = await optionsOf(shoal.launch('callee'))
  expect(options).toContain('options: ')
  expect(options).not.toContain('defaults')
})

it.each(['shoal', 'events', 'keyed', 'short-streams'])(
  '%s.mjs creates its nodes with the options of the build',
  async (name) => {
    const env = { BENCH_SHOAL_ENTRY: LIBRARY, BENCH_SHOAL_CLUSTER: 'test', BENCH_SHOAL_OPTIONS: '{"defaults":"1.5"}' }
    expect(await optionsOf({ ...nodeProgram(`shoal/${name}.mjs`), env })).toMatch(/options: .*defaults,1\.5/)
  },
)

it.skipIf(!isInHistory('1.4.0'))('only a version whose behaviour depends on `defaults` gets that option', () => {
  expect(['1.4.0', '1.8.1', 'HEAD'].map(optionsFor)).toEqual([{}, { defaults: '1.5' }, {}])
})
