/** Runs the `peers` suite with the programs that need no installed package, and checks the files of the others. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { Cgroups, hasCgroups } from '../../harness/cgroup.ts'
import { ProcessOwner } from '../../harness/process.ts'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { PeerProcesses } from '../lib/line-process.ts'
import { type MemberPeer, memberPeers } from '../lib/member-peers.ts'
import { parseCommandLine } from '../lib/options.ts'
import { PEERS_FOLDER, prepare } from '../lib/peer-requirements.ts'
import { runSuites } from '../lib/run-suites.ts'
import { type Result, tablesOf } from '../report/result.ts'
import { peersSuite } from '../suites/peers.ts'

const SILENT = { install: false, log: () => {} }

async function runPeers(args: readonly string[]): Promise<Result> {
  const command = parseCommandLine(['peers', '--unpinned', ...args], ['peers'], () => [])
  if (command.do !== 'run') throw new Error('no run')
  const owner = new ProcessOwner()
  const result = await runSuites([peersSuite], command.options, owner, new AbortController().signal)
  await owner.stop()
  return result
}

it('measures the production profile and large values, and prints what each peer does', async () => {
  const args = ['--only', 'production,large', '--with', 'tls', '--quick', '--repeats', '1', '--seconds', '0.02']
  const result = await runPeers(args)

  expect(result.misses).toEqual([])
  expect(Object.fromEntries(tablesOf(result.figures, 'peers').map(({ title, rows }) => [title, rows]))).toEqual({
    'Production profile': ['shoal', 'JSON over TLS', 'raw TCP'],
    'Large values': ['shoal', 'raw TCP'],
    Ratios: [
      expect.stringMatching(/against JSON over TLS$/),
      expect.stringMatching(/16 MiB.*raw TCP/),
      expect.stringMatching(/beside 16 MiB.*when quiet/),
    ],
  })
  expect(result.figures.filter(({ values }) => !values.every((value) => value > 0))).toEqual([])
  expect(result.suites[0]?.notes.join('\n')).toMatch(/^shoal +MessagePack +zod +TLS 1.3 +counters/m)
})

it.skipIf(!hasCgroups())('starts each pair of processes anew, and under a memory limit of its own', async () => {
  const withMemory = vi.spyOn(Cgroups.prototype, 'withMemory')
  onTestFinished(() => withMemory.mockRestore())
  const result = await runPeers('--only container --with tls --quick --pairs 2 --seconds 0.02'.split(' '))

  expect(result.misses).toEqual([])
  // Each pair of each of the two systems has a caller and a callee.
  expect(withMemory.mock.calls).toEqual(Array(8).fill([256]))
  expect(result.figures.map(({ row, values }) => [row, values.length])).toEqual([
    ['shoal', 16],
    ['JSON over TLS', 16],
    [expect.stringMatching(/in 256 MiB.*against JSON over TLS$/), 16],
  ])
})

const HOST_LOSS = ['--only', 'host-loss', '--with', 'none', '--quick', '--repeats', '1', '--nodes', '6']

it.skipIf(networkMissing() !== undefined)('measures the loss of hosts that close no connection', async () => {
  const result = await runPeers(HOST_LOSS)
  expect(result.misses).toEqual([])
  // shoal notices a closed or refused connection well within a second.
  const byTimeout = [expect.toSatisfy((ms) => ms > 1_000)]
  expect(Object.fromEntries(result.figures.map(({ column, values }) => [column, values]))).toEqual({
    'one host': byTimeout,
    'a third of the hosts': byTimeout,
    'with lost hosts': [0],
  })
})

it('skips the loss of hosts without failing, and says why, if it cannot create network namespaces', async () => {
  vi.stubEnv('PATH', '')
  // The warning on stderr would suggest that a test was skipped.
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  onTestFinished(() => {
    vi.unstubAllEnvs()
    write.mockRestore()
  })
  const result = await runPeers(HOST_LOSS)
  expect(result).toMatchObject({ misses: [], figures: [] })
  expect(result.suites[0]?.notes.join('\n')).toMatch(/HOST LOSS NOT MEASURED: .*Linux, root/)
})

it('starts a swim-js node without installing anything', async () => {
  const peer = memberPeers('', '').find(({ product }) => product === 'swim-js') as MemberPeer
  const log = vi.fn()
  expect(await prepare(peer.needs, { install: false, log })).toEqual({ ready: true, versions: 'swim 0.6.0' })
  expect(log).not.toHaveBeenCalled()

  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const spec = { name: 'only', number: 0, seeds: '' }
  const { address } = await peer.start(new PeerProcesses(owner).start(peer.launch(spec)), spec)
  expect(address).toMatch(/^127\.0\.0\.1:\d+$/)
})

it('reports the version that a program on the PATH prints, or that the program is missing', async () => {
  const needs = (command: string) => ({ program: { command, versionArgs: ['--version'], debian: 'unused' } })
  expect(await prepare(needs(process.execPath), SILENT)).toEqual({ ready: true, versions: process.version })
  expect(await prepare(needs('no-such-peer'), SILENT)).toEqual({
    ready: false,
    reason: expect.stringContaining('no-such-peer is not on the PATH'),
  })
})

it('the lock files of the peers name no registry, so that they install from any mirror', () => {
  const folders = readdirSync(PEERS_FOLDER, { withFileTypes: true }).filter((entry) => entry.isDirectory())
  const locks = folders
    .map(({ name }) => join(PEERS_FOLDER, name))
    .filter((folder) => readdirSync(folder).includes('package.json'))
    .map((folder) => readFileSync(join(folder, 'package-lock.json'), 'utf8'))
  expect(locks.length).toBeGreaterThan(0)
  for (const lock of locks) expect(lock).not.toMatch(/"resolved":\s*"https?:/)
})
