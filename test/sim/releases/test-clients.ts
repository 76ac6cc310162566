/**
 * Adds `net.client()` to the test network of 1.0.0, which has no such method. The client of 1.0.0 always uses the clock,
 * the sockets and the random numbers of the system. These edits replace only those three with the ones of a simulated
 * host, so the client is still created by that version's `createClient`, and keeps all of its logic.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const TEST_NETWORK = 'testing/test-network.ts'

const IMPORTS = `
import { systemClock } from '../base/clock.js'
import { systemRuntime } from '../base/runtime.js'
import { createClient } from '../client/create-client.js'
`

/** A bundle has only one system runtime, so all clients of a network share one host. */
const CLIENT_METHOD = `
  #clientHost
  client({ via, ...options }) {
    const host = (this.#clientHost ??= new MemoryHost(this.#network, this.#hosts, this.#nodes.addressOf('clients')))
    Object.assign(systemClock, host.loop.clock)
    Object.assign(systemRuntime, { sockets: host, random: seededRandom(this.#nextSeed()), loopIdleMs: undefined })
    const { cluster } = this.#options
    const seeds = () => this.#addressesIn(cluster, () => true).map((address) => address + ':' + GOSSIP_PORT)
    const target = via ? { via: via.members().find(({ name }) => name === via.name).rpcAddress } : { seeds }
    return this.run(createClient({ ...options, ...target, cluster }))
  }
`

/** Edits the extracted source of a commit. Does nothing if its test network already has clients. */
export async function addTestClients(sourceFolder: string): Promise<void> {
  if ((await readFile(join(sourceFolder, TEST_NETWORK), 'utf8')).includes(' client(options')) return

  async function edit(path: string, text: string, replacement: string, imports: string): Promise<void> {
    const source = await readFile(join(sourceFolder, path), 'utf8')
    if (!source.includes(text)) throw new Error(`cannot add clients to this commit: ${path} lacks '${text}'`)
    await writeFile(join(sourceFolder, path), imports + source.replaceAll(text, replacement))
  }

  const importRuntime = (root: string): string => `import { systemRuntime } from '${root}/base/runtime.js'\n`
  await edit(TEST_NETWORK, '  #unnamed = 0\n', `  #unnamed = 0\n${CLIENT_METHOD}`, IMPORTS)
  // A client unreferences its sockets, and the simulated sockets of 1.0.0 lack that method.
  const socketClass = 'export class MemorySocket extends Duplex {'
  await edit('testing/memory-socket.ts', socketClass, `${socketClass} unref() {}`, '')
  const connect = 'exchangeOver(systemRuntime.sockets.connect,'
  await edit('membership/net/gossip-client.ts', 'exchangeOver(connect,', connect, importRuntime('../..'))
  for (const name of ['cluster-client', 'create-client', 'view-source'])
    await edit(`client/${name}.ts`, 'Math.random', '() => systemRuntime.random()', importRuntime('..'))
}
