/** What a node without a logger or a fault listener prints about common mistakes. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.js'
import { createNode, defineService, method, ShoalError } from '../../../src/index.js'
import { warnOfFault } from '../../../src/node/logging/fault-warnings.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'
import { until } from '../../support/until.js'

let net: TestNetwork
let warnings: [code: string | undefined, message: string][]

beforeEach(() => {
  net = createTestNetwork()
  warnings = []
  vi.spyOn(process, 'emitWarning').mockImplementation((message, options) => {
    warnings.push([(options as { code?: string } | undefined)?.code, String(message)])
  })
})
afterEach(async () => {
  await net.close()
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

it('warns once if a contract reaches another major version', async () => {
  const [web, shop] = [await net.node({ name: 'web', versions: 'any' }), await net.node({ name: 'shop' })]
  await shop.provide('users', { get: () => 'Ada' }, { version: '1.0.0' })
  await net.settled()
  const users = web.stub(defineService('users', { version: '2.0.0' }, { get: method<[], string>() }))
  expect([await users.get(), await users.get()]).toEqual(['Ada', 'Ada'])
  await net.advance(1_000)
  expect(warnings).toEqual([['SHOAL_OTHER_MAJOR', expect.stringContaining("version 1.0.0 on 'shop'")]])
})

it('repeats the warning about a recurring fault once an hour', () => {
  const now = vi.spyOn(performance, 'now')
  const startedAt = performance.now()
  const counts = [0, 59, 60, 61, 120].map((minutes) => {
    now.mockReturnValue(startedAt + minutes * 60_000)
    warnOfFault(new ShoalError('GROUP_BEHIND', 'the group is behind'))
    return warnings.length
  })
  expect(counts).toEqual([1, 1, 2, 2, 3])
})

const LOCAL = { cluster: 'warnings', bind: '127.0.0.1:0', seeds: [] }
const warningOf = (code: string) => until(code, () => warnings.find(([each]) => each === code)?.[1], { within: 60_000 })

it('warns if the certificate expires soon', async () => {
  const root = new CertificateAuthority('root')
  const tls = { ...root.issue({ names: ['a'], validMs: [-3_600_000, 360_000] }), ca: root.ca }
  await using _node = await createNode({ ...LOCAL, name: 'a', rpc: { tls } })
  expect(await warningOf('SHOAL_TLS_EXPIRES')).toContain('renew it')
})

it('warns if the only certificate is in the variables of the CLI', async () => {
  vi.stubEnv('SHOAL_CERT', 'ops.pem')
  const root = new CertificateAuthority('root')
  const tls = { ...root.issue({ names: ['a'] }), ca: root.ca }
  await using _secure = await createNode({ ...LOCAL, name: 'a', rpc: { tls } })
  expect(warnings.join()).not.toContain('SHOAL_CERT')
  await using _plain = await createNode(LOCAL)
  expect(warnings).toContainEqual(['SHOAL_UNKNOWN_VARIABLE', expect.stringContaining('only the CLI reads SHOAL_CERT')])
})

it('warns if a running node loses its name', async () => {
  await using older = await createNode({ ...LOCAL, name: 'twin' })
  await using newer = await createNode({ ...LOCAL, name: 'twin' })
  await newer.join([older.address])
  expect(await warningOf('SHOAL_NAME_CONFLICT')).toContain("the name 'twin' is taken")
})

it('names the deadlock if a stop hook awaits shutdown', async () => {
  const node = await net.node()
  await node.provide('users', { get: () => 'Ada' }, { stop: () => node.shutdown() })
  await Promise.all([node.shutdown(), net.advance(15_000)])
  expect(warnings).toEqual([
    ['SHOAL_SERVICE_FAILED', expect.stringMatching(/awaits node\.shutdown\(\).* deadlock.* remove that call/)],
  ])
})

it('warns if a client loses a one-way call', async () => {
  await (await net.node()).provide('mail', { send: () => {} })
  await net.settled()
  const mail = (await net.client()).stub<{ missing(): void }>('mail', { oneWay: true })
  await net.run(mail.missing())
  await net.advance(5_000)
  expect(warnings).toContainEqual(['SHOAL_NO_METHOD', expect.stringMatching(/lost or not confirmed.*mail\.missing/)])
})
