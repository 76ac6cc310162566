/** Real packet filters between real sockets, inside a private network namespace that leaves the host untouched. */
import { execFile, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'

const SCRIPT = fileURLToPath(new URL('../support/network/partitioned-nodes.ts', import.meta.url))

/** Returns why no namespace can be created on this machine, or `undefined` if one can. */
function namespacesMissing(): string | undefined {
  const probe = 'ip link set lo up && nft list ruleset'
  const { error, status, stderr } = spawnSync('unshare', ['-n', 'sh', '-c', probe], { encoding: 'utf8' })
  if (error === undefined && status === 0) return undefined
  return `root, unshare, ip and nft are needed: ${error?.message ?? stderr.trim()}`
}

const missing = namespacesMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the tests in network namespaces are skipped: ${missing}\n\n`)

describe.skipIf(missing !== undefined)('three nodes in a network namespace', () => {
  it('declare each other dead during a partition, merge when it heals, and stay alive when only UDP is dropped or sends fail', async () => {
    const command = `ip link set lo up && exec "${process.execPath}" "${SCRIPT}"`
    const { stdout } = await promisify(execFile)('unshare', ['-n', 'sh', '-c', command], { timeout: 300_000 })
    const result = JSON.parse(stdout)
    const all = { a: 'alive', b: 'alive', c: 'alive' }
    expect(result.cutViews).toMatchObject({
      a: { a: 'alive', b: 'alive', c: 'dead' },
      b: { a: 'alive', b: 'alive', c: 'dead' },
      c: { a: 'dead', b: 'dead', c: 'alive' },
    })
    expect(result.healed).toEqual({ a: all, b: all, c: all })
    // The node that UDP cannot reach still answers over TCP, and that is reported.
    expect(result.udpCutViews.a.c).toMatch(/^(alive|suspect)$/)
    expect(result.udpCutViews.b.c).toMatch(/^(alive|suspect)$/)
    const [byA, ...others] = result.diagnosed.filter(({ by }: { by: string }) => by === 'a')
    expect(byA).toMatchObject({ member: 'c', address: '127.0.0.3:7946', local: '127.0.0.1:7946' })
    expect(others).toEqual([]) // It is reported only once, although UDP was blocked for many more probes.
    expect(result.blockedFacts).toEqual([false, false])
    expect(result.pingAfterEperm).toBeGreaterThan(0)
  })
})
