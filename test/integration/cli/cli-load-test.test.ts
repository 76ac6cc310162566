/** Tests `shoal bench` with a method and with `--join` against nodes on loopback. */
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { readArguments } from '../../../src/cli/load/load-arguments.ts'
import { currentCall, defineService, method, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { temporaryFile } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const Users = defineService(
  'users',
  { version: '1.0.0' },
  {
    get: method({ input: z.string(), idempotent: true }),
    remove: method({ input: z.string() }),
  },
)
const cluster = new CliCluster()
let calls: { node: string; id: string; user: string | undefined }[] = []

afterEach(() => {
  calls = []
  return cluster.close()
})

async function provider(name: string, options?: NodeOptions): Promise<ShoalNode> {
  const node = await cluster.start(name, options)
  const handle = (id: string): void => {
    calls.push({ node: name, id, user: currentCall()?.headers['user'] })
    if (id === 'broken') throw new Error('no database')
  }
  await node.provide(Users, { get: handle, remove: handle })
  await until('the seed lists the instance', () => cluster.nodes[0]!.getNodes(Users).includes(name))
  return node
}

const fileWith = (content: string | Buffer, name = 'arguments.ndjson'): string => temporaryFile(content, name)

it('reports for each instance the calls that its handler has seen, in an encrypted cluster', async () => {
  cluster.keys = [Buffer.alloc(32, 7).toString('base64')]
  for (const name of ['api-1', 'api-2']) await provider(name)
  const { code, out } = await cluster.shoal(
    'bench users.get "42" --concurrency 4 --duration 0.5s --header user=ada --json',
  )
  const report = JSON.parse(out)
  expect([code, report.calls, report.failed]).toEqual([0, calls.length, 0])
  const latencies = { failed: 0, p50Ms: expect.any(Number), p99Ms: expect.any(Number) }
  expect(report.instances).toMatchObject(
    ['api-1', 'api-2'].map((node) => ({
      node,
      calls: calls.filter((call) => call.node === node).length,
      ...latencies,
    })),
  )
  expect(new Set(calls.map(({ id, user }) => `${id} ${user}`))).toEqual(new Set(['42 ada']))
})

it('uses the certificate of the command, and ends when authorize refuses its name', async () => {
  const authority = new CertificateAuthority()
  const tlsOf = (name: string) => ({ ...authority.issue({ names: [name] }), ca: authority.ca })
  await provider('api', { rpc: { tls: tlsOf('api') }, authorize: ({ caller }) => caller.node === 'ops' })
  const runAs = (name: string) => {
    const { cert, key, ca } = tlsOf(name)
    const env = { SHOAL_CERT: String(cert), SHOAL_CERT_KEY: String(key), SHOAL_CA: String(ca), SHOAL_CERT_NAME: name }
    return cluster.shoal(`bench users.get "42" --concurrency 1 --duration ${name === 'ops' ? 0.1 : 600}`, env)
  }
  expect(await runAs('guest')).toMatchObject({ code: 1, err: expect.stringContaining('refused: UNAUTHORIZED') })
  expect(await runAs('ops')).toMatchObject({ code: 0 })
})

it('takes the arguments in turn from a file with a BOM, CRLF and empty lines', async () => {
  await provider('api')
  const file = fileWith('\uFEFF["a"]\r\n\r\n  \r\n["broken"]\r\n')
  const words = ['bench', 'users.get', '--file', file, '--rate', '40/s', '--duration', '0.1']
  const { code, out, err } = await cluster.shoal(words)
  expect(calls.map(({ id }) => id)).toEqual(['a', 'broken', 'a', 'broken'])
  expect(out).toMatch(/^REMOTE +yes +2 +.*no database/m)
  expect([code, err]).toEqual([1, expect.stringContaining('2 of 4 calls failed, and --max-failed allows 0%')])
  expect((await cluster.shoal([...words, '--max-failed', '50%'])).code).toBe(0)
})

it.each([
  ['["a"]\n\n["b",]', 2, /line 3 of .*JSON/],
  ['["a"]\n"b"', 2, /line 2 of .* must be a JSON array/],
  ['[\n  "a"\n]', 2, /line 1 of .* one whole array on each line/],
  ['[12345678901234567890]', 2, /line 1 of .* would be rounded/],
  [Buffer.from('["a"]\r\n["é"]', 'latin1'), 2, /line 2 of .* is not valid UTF-8/],
  ['\n', 2, /is empty/],
  ['\n[7]', 1, /line 2 of .* was refused: INVALID_ARGUMENT/],
])('the file %j ends the run before any handler runs', async (content, code, message) => {
  await provider('api')
  const outcome = await cluster.shoal(['bench', 'users.get', '--duration', '10m', '--file', fileWith(content)])
  expect([outcome.code, outcome.err, calls]).toEqual([code, expect.stringMatching(message), []])
})

it.each([
  [
    'users.remove "42"',
    1,
    'not declared idempotent on api, so a load test may change data: to run it anyway, add --force',
  ],
  ['users.find "42"', 1, "'users' has no method 'find'; available methods: get, remove"],
  ['user.get "42"', 1, "no instance of 'user' is running; available services: users"],
  ['users.get 42', 1, 'the call was refused: INVALID_ARGUMENT'],
  ['users.get "42" --rate 5 --concurrency 2', 2, 'remove one of them'],
  ['users.get "42" --rate fast', 2, "--rate must be a number from 0.01 to 1000000 calls per second, got 'fast'"],
  ['users.get "42" --join', 2, 'do not apply to a load test'],
  ['--rate 5', 2, 'a load test needs a method'],
  ['users.get "42" --cluster shopp', 3, "--cluster was 'shopp'"],
])('bench %s ends at once with the cause', async (words, code, message) => {
  await provider('api')
  const outcome = await cluster.shoal(`bench ${words} --duration 1h`)
  expect([outcome.code, outcome.err, calls]).toEqual([code, expect.stringContaining(message), []])
})

it('the timeline has no column for changes if no instance has come or gone', async () => {
  await provider('api')
  const { out } = await cluster.shoal('bench users.get "42" --rate 20 --duration 0.2s')
  expect(out).toMatch(/^SECOND +CALLS +FAILED +MAXms$/m)
})

it('a command without a cluster name gives the name that shoal up uses', async () => {
  await provider('api')
  const { code, err } = await cluster.shoal('members', { SHOAL_CLUSTER: '' })
  expect([code, err]).toEqual([3, expect.stringContaining("for 'shoal up', pass --cluster dev")])
})

it('a line that is refused in the middle of a run ends the run with a report', async () => {
  await provider('api')
  const file = fileWith('["a"]\n["b"]\n[7]')
  const { code, out, err } = await cluster.shoal(['bench', 'users.get', '--file', file, '--concurrency', '1', '--json'])
  expect([code, JSON.parse(out).calls, err]).toEqual([1, 2, expect.stringMatching(/line 3 of .* was refused/)])
})

it('says that it cannot test a method that returns a stream', async () => {
  const node = await cluster.start('logs')
  await node.provide('logs', { async *read() {} })
  const { code, err } = await cluster.shoal('bench logs.read --force --duration 1h')
  expect([code, err]).toEqual([1, expect.stringContaining('logs.read returns a stream, and bench cannot test streams')])
})

it('reads a long file in turn, with a very long string and a replacement character', async () => {
  const texts = [...Array<string>(10_000).fill('a'), 'x'.repeat(10 * 2 ** 20), '\uFFFD"12345678901234567890']
  const argumentsOf = readArguments(fileWith(texts.map((text) => JSON.stringify([text])).join('\r')))
  expect(argumentsOf(10_001)).toMatchObject({ values: [texts[10_001]], origin: expect.stringMatching(/^line 10002/) })
  expect(argumentsOf(10_002).values).toEqual(['a'])
})

it('a script gets the number of each call, counting the warm-up', async () => {
  const { address } = await provider('api')
  const script = fileWith('export default (n) => [String(n)]', 'ids.mjs')
  const words = `bench users.get --seeds ${address} --rate 20 --warmup 0.1 --duration 0.1 --json --script`.split(' ')
  const { out } = await cluster.shoal([...words, script], { SHOAL_SEEDS: undefined })
  expect([JSON.parse(out).succeeded.calls, calls.map(({ id }) => id)]).toEqual([2, ['0', '1', '2', '3']])
})

it.each([
  ['ids.mjs', 'export default (n) => [String(n)]; export const routingKey = (id) => BigInt(id)'],
  ['ids.cjs', 'module.exports = Object.assign((n) => [String(n)], { routingKey: (id) => id })'],
  ['compiled.cjs', 'exports.default = (n) => [String(n)]; exports.routingKey = (id) => id'],
])('the routingKey of %s sends each call to the instance that owns its key', async (name, source) => {
  const seed = await provider('api-1')
  await provider('api-2')
  await cluster.shoal([...'bench users.get --rate 200 --duration 0.1 --script'.split(' '), fileWith(source, name)])
  expect(calls).toHaveLength(20)
  expect(calls.map(({ node }) => node)).toEqual(calls.map(({ id }) => seed.getNodes(Users, { key: id })[0]))
})

it('a script whose routingKey returns null sends its calls without a key', async () => {
  await provider('api')
  const script = fileWith('export default () => ["a"]; export const routingKey = () => null', 'ids.mjs')
  const { code, err } = await cluster.shoal([...'bench users.get --rate 30 --duration 0.1 --script'.split(' '), script])
  expect([code, calls.length, err]).toEqual([0, 3, expect.not.stringContaining('routingKey')])
})

it.each([
  ['"orders.created"', 2, /the routingKey of .* must be a function/],
  ['(id) => id.room.name', 1, /routingKey failed for call 0 of .*Cannot read/],
  ['async (id) => id', 1, /routingKey failed for call 0 of .*got a promise/],
  ['() => ""', 1, /routingKey returned an empty string for call 0/],
])('a script whose routingKey is %s ends the run before any handler runs', async (source, code, message) => {
  await provider('api')
  const script = fileWith(`export default () => ["a"]; export const routingKey = ${source}`, 'ids.mjs')
  const outcome = await cluster.shoal([...'bench users.get --rate 30 --duration 0.1 --script'.split(' '), script])
  expect([outcome.code, outcome.err, calls]).toEqual([code, expect.stringMatching(message), []])
})

it.each([
  ['(n) => { if (n > 1) throw new Error("no IDs left"); return ["a"] }', 1, /call 2 of .*: no IDs left/],
  ['async () => { throw new Error() }', 2, /returned a promise/],
  ['() => Array(1_000_000).fill(0)', 2, /has 1000000 arguments/],
  ['[]', 2, /must be a function/],
])('the script %s ends the run with the cause', async (source, code, message) => {
  await provider('api')
  const script = fileWith(`export default ${source}`, 'ids.mjs')
  const outcome = await cluster.shoal(['bench', 'users.get', '--duration', '1h', '--script', script])
  expect(outcome).toMatchObject({ code, err: expect.stringMatching(message) })
})

it.each([
  ['["a"]\n["broken"]', 0, 'Capacity: 1 calls/s'],
  ['["broken"]', 1, 'No step held'],
])('a search with the arguments %j exits with %d', async (content, code, text) => {
  await provider('api')
  const words = ['bench', 'users.get', '--rate', '1..10', '--duration', '1', '--file', fileWith(content)]
  expect(await cluster.shoal(words)).toMatchObject({ code, out: expect.stringContaining(text) })
})

it('calls that are unanswered at a stop count for --max-p99, and are not failures', async () => {
  const screen = recordingScreen()
  let received = 0
  const hang = (): Promise<void> => new Promise(() => ++received === 3 && screen.interrupt())
  await (await cluster.start('api')).provide(Users, { get: hang, remove: hang })
  const { out, err } = await cluster.shoal('bench users.get "42" --max-p99 50 --json', {}, screen)
  expect([JSON.parse(out).failed, err]).toEqual([0, expect.stringContaining('--max-p99 allows 50 ms')])
})

it.each(['bench --join --calls 1', 'bench users.get "42" --duration 0.1 --timeout 1', 'publish placed'])(
  '%s names the certificate options of the command in a pod with mTLS',
  async (words) => {
    const authority = new CertificateAuthority()
    const tls = { ...authority.issue({ names: ['api'] }), ca: authority.ca }
    await provider('api', { rpc: { tls } })
    const env: Record<string, string> = {}
    onTestFinished(() => void vi.unstubAllEnvs())
    for (const part of ['cert', 'key', 'ca'] as const) {
      const variable = `SHOAL_TLS_${part.toUpperCase()}_FILE`
      env[variable] = fileWith(String(tls[part]))
      vi.stubEnv(variable, env[variable])
    }
    const { err } = await cluster.shoal(words, env)
    expect(err).toMatch(/--cert.*--name/)
    expect(err).not.toContain('verifyName')
  },
)

it('--force calls a method that is not idempotent', async () => {
  await provider('api')
  expect((await cluster.shoal('bench users.remove "42" --force --duration 0.1')).code).toBe(0)
  expect(calls).toHaveLength(1)
})

it('the timeline shows the instances that crash and start, and Ctrl-C reports what was measured', async () => {
  await provider('api-1')
  const victim = await provider('api-2')
  const screen = { ...recordingScreen(), isTerminal: true }
  const running = cluster.shoal('bench users.get "42" --rate 200 --duration 1h', {}, screen)
  await until('the instance has served a call', () => calls.some(({ node }) => node === 'api-2'))
  await cluster.crash(victim)
  await provider('api-3')
  await until(
    'the new instance has served many calls',
    () => calls.filter(({ node }) => node === 'api-3').length > 200,
    { within: 60_000 },
  )
  screen.interrupt()
  const { code, out } = await running
  expect(code).toBe(0)
  expect(out).toMatch(/\d+ s: \d+ calls, 0 failed, \d+ in flight, p99/)
  expect(out).toMatch(/^api-3 +[1-9]/m)
  expect(out).toMatch(/^SECOND[^\n]* CHANGES$.*api-2 (dead|down).*api-3 up/ms)
})

it('--join measures convergence beside a node whose variables it sees, and its probes count as no errors', async () => {
  const node = await provider('api', { health: { bind: '127.0.0.1:0' } })
  node.metrics()
  const snapshot = fileWith('')
  const own = node.members()[0]!
  const env = {
    SHOAL_NAME: 'api',
    SHOAL_SNAPSHOT: snapshot,
    SHOAL_BIND: own.address,
    SHOAL_ADVERTISE: own.address,
    SHOAL_RPC_BIND: own.rpcAddress,
    SHOAL_RPC_ADVERTISE: own.rpcAddress,
    SHOAL_HEALTH_BIND: own.address,
  }
  const { code, out } = await cluster.shoal('bench --join --calls 64 --json', env)
  expect(code).toBe(0)
  expect(JSON.parse(out).summary).toMatchObject({ joinMs: expect.any(Number), leaveMs: expect.any(Number) })
  expect(node.members().find(({ name }) => name !== 'api')).toMatchObject({
    name: expect.stringMatching(/^bench-/),
    state: 'left',
  })
  expect(node.inspect().rpc.handlers.refused).toBe(0)
  expect(node.metrics()).not.toContain('NO_METHOD')
})

it('--join binds to all interfaces in a cluster without keys', async () => {
  await provider('api')
  const env = { SHOAL_BIND: '0.0.0.0:0', SHOAL_ADVERTISE: '127.0.0.1' }
  const { code, out, err } = await cluster.shoal('bench --join --calls 1 --json', env)
  expect(code, err).toBe(0)
  expect(JSON.parse(out).summary).toMatchObject({ joinMs: expect.any(Number), leaveMs: expect.any(Number) })
})
