/** Tests the operational commands and the shared CLI options against nodes on loopback. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, currentCall } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { eventually } from '../../support/cli/run-cli.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { gate, until } from '../../support/until.ts'

const cluster = new CliCluster()
const failed = (code: number, text: string) => ({ code, err: expect.stringContaining(text) })

afterEach(() => cluster.close())

it('drain warns about a last instance, waits for running calls, and fails if they outlast --timeout', async () => {
  const api = await cluster.start('007')
  const { opened, open } = gate()
  await api.provide('users', { slow: () => opened })
  await api.provide('orders', { get: () => 1 })
  const call = api.callCb('users', 'slow', [])
  const late = await cluster.shoal('drain --json 007 users --timeout 0.5')
  expect(late).toMatchObject(failed(1, 'stays drained, with 1 call still running'))
  expect(late.err).toContain("warning: no other node runs 'users'")
  expect(JSON.parse(late.out)).toMatchObject({
    node: '007',
    services: [{ service: 'users', status: 'draining', running: 1 }],
  })
  expect(await api.callCb('orders', 'get', [])).toBe(1)
  const draining = cluster.shoal('drain 007')
  await until('the node is drained', () => api.health().drained)
  open()
  await call
  expect(await draining).toMatchObject({ code: 0, out: expect.stringMatching(/007 +users +draining +0/) })
  expect(await cluster.shoal('resume 007 users')).toMatchObject(failed(0, 'the rest of 007 stays drained'))
  expect([api.getNodes('users'), api.getNodes('orders')]).toEqual([['007'], []])
})

it('drain --all waits for the handlers of group events, and resume lets the node accept them again', async () => {
  const api = await cluster.start('api')
  const { opened, open } = gate()
  await api.subscribe('mail', () => opened, { group: 'mailer', timeout: 120_000 })
  expect(await api.publish('mail', 1)).toBe(1)
  expect(await cluster.shoal('drain api users --all')).toMatchObject(failed(2, '--all drains the whole node'))
  expect(await cluster.shoal('drain api')).toMatchObject(failed(0, 'shoal/once jobs keep running'))
  const late = await cluster.shoal('drain --all api --json --timeout 0.2')
  expect(late).toMatchObject(failed(1, 'stays drained, with event handlers or jobs still running'))
  expect(JSON.parse(late.out)).toMatchObject({ drained: true, background: 'draining' })
  expect(await api.publish('mail', 2)).toBe(0)
  open()
  expect(await cluster.shoal('drain api --all')).toMatchObject(failed(0, 'it accepts no group events'))
  expect((await cluster.shoal('resume api')).code).toBe(0)
  expect(await api.publish('mail', 3)).toBe(1)
})

it('drain and resume change nothing if the name is unknown or authorize refuses the call', async () => {
  const api = await cluster.start('api', { authorize: ({ method }) => method !== 'drain' || 'ask Ada' })
  await api.provide('users', { get: () => 1 })
  expect(await cluster.shoal('drain apu')).toMatchObject(failed(1, "there is no node 'apu'; live nodes: api"))
  expect(await cluster.shoal('resume api user')).toMatchObject(failed(1, 'there are: users'))
  const refused = await cluster.shoal('drain api')
  expect(refused).toMatchObject(failed(1, 'ask Ada (nothing was changed)'))
  expect(refused.err).not.toContain('draining')
  expect(JSON.parse((await cluster.shoal('inspect api')).out)).toMatchObject({ name: 'api', health: { ready: true } })
})

it('forget removes a dead member from all nodes, and refuses a live or unknown member', async () => {
  let isRefusing = true
  await cluster.start('a')
  await cluster.start('b', { authorize: () => !isRefusing })
  const gone = await cluster.start('gone')
  expect(await cluster.shoal('forget gone')).toMatchObject(failed(1, 'is alive or suspect'))
  await cluster.crash(gone)
  expect(await cluster.shoal('forget gone')).toMatchObject(failed(1, 'nothing was changed: b did not report'))
  await cluster.waitForState('gone', 'dead')
  isRefusing = false
  const { code, out } = await cluster.shoal('forget gone --json')
  expect([code, JSON.parse(out).nodes]).toEqual([0, ['a', 'b'].map((node) => ({ node, saw: 'dead', forgotten: true }))])
  expect(cluster.nodes.map((node) => node.members().length)).toEqual([2, 2])
  expect(await cluster.shoal('forget gone')).toMatchObject(failed(1, "no node lists 'gone'"))
  await cluster.start('gone')
})

it('forget refuses a member that is still running, although all other nodes consider it dead', async () => {
  let isPartitioned = false
  await cluster.start('a', { admitMember: () => !isPartitioned })
  const gone = await cluster.start('gone')
  await cluster.crash(gone)
  await cluster.waitForState('gone', 'dead')
  isPartitioned = true
  await using _apart = await createNode({ cluster: gone.cluster, name: 'gone', bind: gone.address })
  expect(await cluster.shoal('forget gone')).toMatchObject(failed(1, `'gone' is still running at ${gone.address}`))
})

it('faults prints new faults with control characters escaped, including those of a node that joins later', async () => {
  const api = await cluster.start('api')
  api.report(new Error('long ago'))
  const screen = recordingScreen()
  const following = cluster.shoal('faults', {}, screen)
  await until('the command has started', () => screen.notes.length > 0)
  api.report(new Error('red \x1b[31m'))
  const late = await cluster.start('late')
  late.report(new Error('at its start'))
  // On a busy machine the nodes report STALLED too.
  const shown = (): string[] =>
    screen.printed.map((line) => line.slice(10)).filter((line) => line.includes('  FAULT  '))
  await until('both are shown', () => shown().length >= 2, { show: () => screen })
  screen.interrupt()
  expect((await following).code).toBe(0)
  expect(shown().sort()).toEqual(['api  FAULT  red \\u{1b}[31m', 'late  FAULT  at its start'])
})

it('wait exits once enough instances are running, and retries while the seed is down', async () => {
  const former = await cluster.start('a')
  const env = { SHOAL_SEEDS: former.address }
  await cluster.crash(former)
  expect(await cluster.shoal('wait users --timeout 0.1', env)).toMatchObject(failed(3, 'no seed answered'))
  const waiting = cluster.shoal('wait users --instances 2', env)
  await (await cluster.start('a', { bind: env.SHOAL_SEEDS })).provide('users', {})
  expect(await cluster.shoal('wait users --instances 2 --timeout 0.5')).toMatchObject(failed(1, 'has 1 of 2 instances'))
  await (await cluster.start('b')).provide('users', {})
  expect(await waiting).toMatchObject({ code: 0, out: "'users' runs on a, b" })
})

it('sends headers from --header and SHOAL_HEADERS, and passes numeric arguments on unchanged', async () => {
  const api = await cluster.start('api', { authorize: ({ headers }) => headers['token'] === 'a=b' })
  await api.provide('s', { who: () => currentCall()?.headers['user'], echo: (value: unknown) => value })
  const env = { SHOAL_HEADERS: 'token=a=b\nuser=bob' }
  expect((await cluster.shoal(['call', 's.who', '--header', 'user: 007'], env)).out).toBe('"007"')
  expect((await cluster.shoal(['call', 's.who', '--header', 'User: ada'], env)).out).toBe('"ada"')
  expect([(await cluster.shoal('inspect api')).code, (await cluster.shoal('inspect api', env)).code]).toEqual([1, 0])
  expect((await cluster.shoal('call s.echo --json 12', env)).out).toBe('12')
  for (const line of [
    'call s.echo --json 9007199254740993',
    'publish e --json 9007199254740993',
    'publish e -- -9007199254740993',
  ])
    expect(await cluster.shoal(line, env)).toMatchObject(failed(2, '9007199254740993 would be rounded'))
  expect(await cluster.shoal('call s.who --header secret')).toEqual({
    code: 2,
    out: '',
    err: expect.not.stringContaining('secret'),
  })
})

it('reads certificates from environment variables, and the variables from an --env file', async () => {
  const issuer = new CertificateAuthority()
  const [own, ops] = [issuer.issue({ names: ['api'] }), issuer.issue({ names: ['ops'] })]
  const { address } = await cluster.start('api', {
    rpc: { tls: { cert: own.cert, key: own.key, ca: issuer.ca } },
    authorize: ({ caller }) => caller.verified && caller.node === 'ops',
  })
  const folder = temporaryFolder()
  const [file, ca] = [join(folder, '.env'), join(folder, 'ca.pem')]
  await writeFile(ca, issuer.ca)
  const lines = ['# for operators', `export SHOAL_SEEDS=${address}`, 'SHOAL_CLUSTER=overridden', 'SHOAL_CERT_NAME=ops']
  await writeFile(
    file,
    [...lines, `SHOAL_CA=${ca}`, `SHOAL_CERT="${ops.cert}"`, `SHOAL_CERT_KEY="${ops.key}"`].join('\n'),
  )
  expect(await cluster.shoal(['inspect', 'api', '--env', file], { SHOAL_SEEDS: undefined })).toMatchObject({ code: 0 })
  expect(await cluster.shoal(['members', '--env', `${file}.none`])).toMatchObject(
    failed(2, 'cannot read the --env file'),
  )
  const garbled = await cluster.shoal(['inspect', 'api', '--env', file], { SHOAL_CERT_KEY: 'c2VjcmV0' })
  expect(garbled).toEqual({ code: 2, out: '', err: expect.not.stringContaining('c2VjcmV0') })
})

it('completion suggests commands, options, and cluster names that are safe for a shell', async () => {
  await (await cluster.start('api-1')).provide('users', { get: () => 1 })
  await (await cluster.start('api-$(x)')).provide('orders', { place: () => 1 })
  await until('both services are known', () => cluster.nodes[0]?.getNodes('orders').length === 1)
  const offers = {
    dr: 'drain',
    'keys r': 'rotate',
    'wait x --in': '--instances',
    'drain a': 'api-1',
    'drain api-1 ': 'users',
    'call o': 'orders.place',
    '--timeout 3 inspect ': 'api-1',
    'members --cert ': '',
    'forget ': '',
  }
  for (const [line, out] of Object.entries(offers))
    await eventually(async () => expect(await cluster.shoal(`__complete ${line}`)).toMatchObject({ code: 0, out }))
})
