/** What a node without a logger or a fault listener prints about common mistakes. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, defineService, method, ShoalError, type ShoalNode } from '../../../src/index.ts'
import { warnOfFault } from '../../../src/node/logging/fault-warnings.ts'
import { runOnce } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { until } from '../../support/until.ts'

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

it('warns once for each reason of a code, unless the reason is free text', () => {
  for (let peer = 0; peer < 2_000; peer++)
    warnOfFault(new ShoalError('MEMBER_REFUSED', 'refused', { reason: `peer ${peer}` }))
  for (const reason of ['tracer', 'meter', 'tracer']) warnOfFault(new ShoalError('HOOK_FAILED', reason, { reason }))
  expect(warnings.map(([code]) => code)).toEqual(['SHOAL_MEMBER_REFUSED', 'SHOAL_HOOK_FAILED', 'SHOAL_HOOK_FAILED'])
})

it('warns once if one-way calls throw a typed error', async () => {
  const Audit = defineService(
    'audit',
    { version: '1.0.0', errors: { NO_ACCOUNT: z.object({}) } },
    { record: method<[], void>() },
  )
  const [web, provider] = [await net.node(), await net.node()]
  await provider.provide(Audit, { record: () => Promise.reject(Audit.errors.NO_ACCOUNT({})) })
  await net.settled()
  for (let call = 0; call < 100; call++) await net.run(web.stub(Audit, { oneWay: true }).record())
  await net.advance(61_000)
  expect(warnings).toEqual([['SHOAL_REMOTE', expect.stringContaining('audit.record')]])
})

it('prints the bug of a handler only once', async () => {
  const node = await net.node()
  await node.provide('users', { get: (id: string) => id.toUpperCase() })
  await expect(net.run(node.callCb('users', 'get', []))).rejects.toMatchObject({ code: 'REMOTE' })
  expect(warnings.map(([code]) => code)).toEqual(['SHOAL_HANDLER_ERROR'])
})

it('prints nothing during a healthy deploy under one-way calls, events and a job', async () => {
  await net.close()
  net = createTestNetwork({ latencyMs: 5 })
  const counts = { sent: 0, received: 0, jobs: 0 }
  const receive = () => net.sleep(50).then(() => void counts.received++)
  async function start(): Promise<ShoalNode> {
    const node = await net.node()
    await node.provide('mail', { send: receive })
    await node.subscribe('ordered', receive, { group: 'mail', retries: 3 })
    const job = async ({ signal }: { signal: AbortSignal }) => {
      counts.jobs++
      if (counts.jobs === 1) await new Promise((_, reject) => signal.addEventListener('abort', reject))
    }
    runOnce(node, 'export', job, { retry: true }).catch(() => {})
    return node
  }
  const web = await net.node()
  const nodes = [await net.run(start()), await net.run(start())]
  await net.settled()
  const mail = web.stub<{ send(): void }>('mail', { oneWay: true })
  await net.until(() => counts.jobs === 1)
  let isDeployed = false
  async function deploy(): Promise<void> {
    for (const node of nodes) await start().then(() => node.shutdown())
    isDeployed = true
  }
  const sending: Promise<unknown>[] = [deploy()]
  while (!isDeployed) {
    sending.push(mail.send(), web.publish('ordered', {}))
    counts.sent += 2
    await net.advance(2)
  }
  await net.run(Promise.all(sending))
  await net.advance(61_000)
  expect(warnings).toEqual([])
  expect(counts).toEqual({ ...counts, received: counts.sent, jobs: 2 })
})

it('warns if a refused one-way call finds no other instance', async () => {
  const [web, provider] = [await net.node(), await net.node()]
  const registration = await provider.provide('mail', { send: () => net.sleep(800) }, { maxInFlight: 1 })
  await net.settled()
  const mail = web.stub<{ send(): void }>('mail', { oneWay: true })
  await net.run(Promise.all(Array.from({ length: 10 }, () => mail.send())))
  await net.advance(1_500)
  await net.run(registration.stop())
  await net.advance(61_000)
  expect(warnings).toEqual([['SHOAL_UNAVAILABLE', expect.stringContaining('one-way calls were lost')]])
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
