/** Tests nodes that are configured through the environment of their process. */
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { runCli } from '../../support/cli/run-cli.ts'
import { temporaryFile } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const KEY = Buffer.alloc(32, 7).toString('base64')

afterEach(() => void vi.unstubAllEnvs())

function setVariables(env: Readonly<Record<string, string>>): void {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
}

async function start(options: NodeOptions = {}): Promise<ShoalNode> {
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', ...options })
  onTestFinished(() => node.close())
  return node
}

it('starts an encrypted node with a health endpoint from variables, which the CLI can share', async () => {
  const env = { SHOAL_NAME: 'users-0', SHOAL_KEYS_FILE: temporaryFile(`${KEY}\n`), SHOAL_HEALTH_BIND: '127.0.0.1:0' }
  setVariables(env)
  const node = await start()
  expect([node.name, node.keyring.list()]).toEqual(['users-0', [KEY]])
  expect((await fetch(`http://${node.healthAddress}/live`)).status).toBe(200)

  // `publish` joins the cluster with a node of its own, which must not take the ports of the application's node.
  setVariables({ SHOAL_HEALTH_BIND: `${node.healthAddress}` })
  const handler = vi.fn()
  await node.subscribe('greeting', handler)
  await runCli(['publish', 'greeting', '--cluster', 'shop', '--seed', node.address], env, recordingScreen())
  await until('the event has arrived', () => handler.mock.calls.length === 1)
})

it('gives SHOAL_NAME to one open node of a cluster, and adds a suffix for the other nodes of the process', async () => {
  setVariables({ SHOAL_NAME: 'users-0' })
  await expect(start({ seeds: [], requireSeed: true })).rejects.toMatchObject({ code: 'JOIN_FAILED' })
  const [first, second, elsewhere] = await Promise.all([start(), start(), start({ cluster: 'blog' })])
  expect([first.name, second.name, elsewhere.name]).toEqual([
    'users-0',
    expect.stringMatching(/^users-0-\w{6}$/),
    'users-0',
  ])
  await first.close()
  expect((await start()).name).toBe('users-0')
})

it('serves calls over mutual TLS with the files in the SHOAL_TLS variables', async () => {
  const authority = new CertificateAuthority()
  const withoutTls = await start({ name: 'plain' })
  const startWithFiles = (name: string): Promise<ShoalNode> => {
    const { cert, key } = authority.issue({ names: [name] })
    setVariables({
      SHOAL_TLS_CERT_FILE: temporaryFile(cert),
      SHOAL_TLS_KEY_FILE: temporaryFile(key),
      SHOAL_TLS_CA_FILE: temporaryFile(authority.ca),
    })
    return start({ name, seeds: [withoutTls.address] })
  }
  const [server, client] = [await startWithFiles('server'), await startWithFiles('client')]
  await server.provide('greeter', { hello: () => 'hello' })
  await Promise.all([client, withoutTls].map((node) => node.waitForServices(['greeter'])))
  expect(await client.callCb('greeter', 'hello', [])).toBe('hello')
  await expect(withoutTls.callCb('greeter', 'hello', [])).rejects.toThrow(/tls/i)
})

it('warns once of an unknown variable', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  setVariables({ SHOAL_KEYZ: KEY })
  await Promise.all([start(), start()])
  expect(warn.mock.calls).toEqual([
    [expect.stringMatching(/SHOAL_KEYZ .* Did you mean SHOAL_KEYS\?$/), { code: 'SHOAL_UNKNOWN_VARIABLE' }],
  ])

  setVariables({ SHOAL_RPC_BIND: '7947' })
  await expect(start()).rejects.toMatchObject({
    code: 'INVALID_OPTION',
    message: expect.stringMatching(/^rpc.bind '7947' .*the environment sets SHOAL_RPC_BIND; .*SHOAL_KEYZ is unknown/),
  })
})

it("does not apply the variables of the application's node to a test network", async () => {
  setVariables({ SHOAL_HEALTH_BIND: '127.0.0.1:0', SHOAL_REQUIRE_SEED: 'true', SHOAL_KEYS: KEY })
  const network = createTestNetwork()
  onTestFinished(() => network.close())
  const node = await network.node()
  expect([node.healthAddress, node.keyring.list()]).toEqual([undefined, []])
})

it('names the variables that options override in a join failure', async () => {
  const other = await start({ cluster: 'dev' })
  setVariables({ SHOAL_CLUSTER: 'dev', SHOAL_BIND: '127.0.0.1:7946', SHOAL_SEEDS: other.address, SHOAL_UP_NODE: 'a@b' })
  const overrides =
    /cluster: .shop. overrides SHOAL_CLUSTER=.dev., and bind: .127.0.0.1:0. overrides SHOAL_BIND=.127.0.0.1:7946.\. .* shoal up, remove/
  await expect(start({ requireSeed: true })).rejects.toThrow(overrides)
  const faults: Error[] = []
  ;(await start()).on('fault', (fault) => faults.push(fault))
  await until('the join has failed', () => faults.length > 0)
  expect(faults).toMatchObject([
    { code: 'JOIN_FAILED', reason: expect.any(String), message: expect.stringMatching(overrides) },
  ])
})

it('names no variable that equals its option in a join failure, and does not show unused seeds', async () => {
  setVariables({ SHOAL_CLUSTER: 'shop', SHOAL_BIND: '127.0.0.1:0', SHOAL_SEEDS: 'nats://user:secret@127.0.0.1' })
  await expect(start({ seeds: [], requireSeed: true })).rejects.toThrow(
    /'seeds'\)\. In the options of createNode, seeds overrides SHOAL_SEEDS\. To use the settings from the environment, remove these options from the code$/,
  )
})
