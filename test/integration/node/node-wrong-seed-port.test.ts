/** The advice that a node, a client and `shoal doctor` give if a seed is another kind of server. */
import { once } from 'node:events'
import { createServer as createWebServer } from 'node:http'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import { describe, expect, it, type TestContext } from 'vitest'
import { createClient } from '../../../src/index.ts'
import { GossipClient } from '../../../src/membership/net/gossip-client.ts'
import { doctorFailures } from '../../support/cli/run-doctor.ts'
import { base64, KEY_A } from '../../support/membership/gossip-encryption.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const ADVICE = /this is not a gossip port/
const greeting = (text: string) => () => createServer((socket) => socket.resume().write(text, 'latin1'))
const afterRequest = (act: (socket: Socket) => void) => () =>
  createServer((socket) => socket.once('data', () => act(socket)))

const SERVERS: readonly (readonly [string, () => Server])[] = [
  ['is a web server', () => createWebServer()],
  ['is a TLS server', () => createTlsServer()],
  ['greets like SSH', greeting('SSH-2.0-OpenSSH_9.6\r\n')],
  ['greets like MySQL', greeting('J\0\0\0\n8.0.36\0')],
  ['greets like HTTP/2', greeting('\0\0\0\x04\0\0\0\0\0')],
  ['answers like Redis', afterRequest((socket) => socket.write('-ERR unknown command\r\n'))],
  ['closes after the request', afterRequest((socket) => socket.end())],
  ['resets the connection', afterRequest((socket) => socket.resetAndDestroy())],
]

async function listen(server: Server, { onTestFinished }: TestContext): Promise<number> {
  server.on('connection', (socket) => socket.on('error', () => {})).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

function ownNodes({ onTestFinished }: TestContext): TestNodes {
  const nodes = new TestNodes()
  onTestFinished(() => nodes.close())
  return nodes
}

describe.concurrent.each([
  ['without keys', {}, {}],
  ['with keys', { keys: [base64(KEY_A)] }, { SHOAL_KEYS: base64(KEY_A) }],
])('%s', (_, options, env) => {
  it.for(SERVERS)('a node, a client and doctor question the port of a seed that %s', async ([, create], context) => {
    const seeds = [`127.0.0.1:${await listen(create(), context)}`]
    await Promise.all([
      expect(ownNodes(context).start('node', { seeds, requireSeed: true, ...options })).rejects.toThrow(ADVICE),
      expect(createClient({ cluster: 'shop', seeds, ...options })).rejects.toThrow(ADVICE),
      expect(doctorFailures(seeds.join(), env)).resolves.toEqual([expect.stringMatching(ADVICE)]),
    ])
  })
})

it.concurrent('the errors question the port of a seed that waits for more input', async (context) => {
  const port = await listen(
    createServer((socket) => socket.resume()),
    context,
  )
  await expect(new GossipClient('shop', undefined).fetchState({ host: '127.0.0.1', port }, 50)).rejects.toThrow(ADVICE)
  const failures = await doctorFailures(`127.0.0.1:${port}`, {}, ['--timeout', '0.5'])
  expect(failures).toEqual([expect.stringMatching(ADVICE)])
})

it.concurrent('the reply of a web server counts as a refusal only for a node with keys', async (context) => {
  const seeds = [`127.0.0.1:${await listen(createWebServer(), context)}`]
  const nodes = ownNodes(context)
  const plain = await nodes.start('plain', { seeds })
  const encrypted = await nodes.start('encrypted', { seeds, keys: [base64(KEY_A)] })
  expect(plain.health().cluster?.why ?? '').not.toMatch(ADVICE)
  expect(encrypted.health().cluster?.why).toMatch(ADVICE)
})
