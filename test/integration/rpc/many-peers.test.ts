/** Tests nodes and commands that have more peers than connections or file descriptors. */
import fs from 'node:fs'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { mapNodes } from '../../../src/cli/control-client.ts'
import { resolveOptions } from '../../../src/node/options/resolve-options.ts'
import { readIntoOwnBuffer } from '../../../src/rpc/channel/socket.ts'
import { resolveRpcLimits } from '../../../src/rpc/wire/limits.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { until } from '../../support/until.ts'

/** Makes /proc report this limit of file descriptors. Without a limit, /proc does not exist. */
function reportDescriptorLimit(limit: number | undefined): void {
  const { readFileSync, statSync } = fs
  vi.spyOn(fs, 'readFileSync').mockImplementation((path, options) => {
    if (path !== '/proc/self/limits') return readFileSync(path, options)
    if (limit === undefined) throw new Error('no such file')
    return `Max open files ${limit} ${limit} files`
  })
  vi.spyOn(fs, 'statSync').mockImplementation((path, options) =>
    path === '/proc/self/fd' ? ({ size: 1 } as fs.Stats) : statSync(path, options),
  )
}

const cluster = new CliCluster()
afterEach(async () => {
  vi.restoreAllMocks()
  await cluster.close()
})

describe('rpc.maxOutgoingConnections', () => {
  it.each([
    [undefined, resolveRpcLimits(undefined).incomingConnectionsMax],
    [1_048_576, 4_096],
    [4_096, 2_048],
    [1_024, 1_024],
  ])('with a limit of %s file descriptors defaults to %i', (limit, expected) => {
    reportDescriptorLimit(limit)
    const resolved = resolveOptions({ cluster: 'shop' }, { env: {}, hostname: 'host', random: () => 0 })
    expect(resolved.maxOutgoingConnections).toBe(expected)
  })

  it('refuses a call to a further node while all connections are in use, and names the option', async () => {
    const caller = await cluster.start('caller', { rpc: { maxOutgoingConnections: 1 } })
    const releases: (() => void)[] = []
    const methods = { hold: () => new Promise<void>((resolve) => releases.push(resolve)), ask: () => 'yes' }
    for (const name of ['a', 'b']) await (await cluster.start(name)).provide('mail', methods)
    await until('the caller lists both', () => caller.getInstances('mail').length === 2)
    const held = caller.call('mail', 'hold', [], { nodes: ['a'] })
    await until('the call runs', () => releases.length === 1)
    await expect(caller.call('mail', 'ask', [], { nodes: ['b'], timeout: 300 })).rejects.toMatchObject({
      code: 'OVERLOADED',
      executed: 'no',
      message: expect.stringMatching(/limit of 1 outgoing connections.*rpc\.maxOutgoingConnections/),
    })
    releases[0]?.()
    await held
    expect(await caller.call('mail', 'ask', [], { nodes: ['b'] })).toBe('yes')
  })
})

it('a TLS connection has a read buffer of one TLS record', () => {
  const handler = { handleOpen() {}, handleBytes() {}, handleDrain() {}, handleClose() {} }
  expect(readIntoOwnBuffer(handler).buffer).toHaveLength(16_384)
})

describe('a command with file descriptors for two connections', () => {
  const NOTICE = "1 node skipped: this command has too few file descriptors: raise 'ulimit -n' in this shell"
  const startThree = async (): Promise<void> => {
    for (const name of ['a', 'b', 'c']) await cluster.start(name, { tags: { id: name } })
    reportDescriptorLimit(36)
  }

  it('top marks the third node as skipped and says why, but shows it if a filter selects it', async () => {
    await startThree()
    const { out, err } = await cluster.shoal('top')
    expect(out.match(/ alive /g)).toHaveLength(2)
    expect(err).toContain(NOTICE)
    const skipped = /^(\w) +skipped/m.exec(out)?.[1]
    const filtered = await cluster.shoal(`top --tag id=${skipped}`)
    expect(filtered.out).toMatch(new RegExp(`^${skipped} +alive +\\d`, 'm'))
    expect(filtered.err).not.toContain('skipped')
  })

  it('ui says why it skips the third node', async () => {
    await startThree()
    const screen = recordingScreen()
    const running = cluster.shoal('ui', {}, screen)
    await until('the address is printed', () => screen.printed.length > 0)
    screen.interrupt()
    expect((await running).err).toContain(NOTICE)
  })

  it('doctor checks fewer nodes and names the others', async () => {
    await startThree()
    const { code, out } = await cluster.shoal('doctor')
    expect(out).toMatch(/calls +not checked: '[bc]'/)
    expect(code).toBe(0)
  })

  it('sends control requests to two nodes at a time', async () => {
    reportDescriptorLimit(36)
    let running = 0
    const counts = await mapNodes(['a', 'b', 'c'], async () => {
      const count = ++running
      await Promise.resolve()
      running--
      return count
    })
    expect(counts).toEqual([1, 2, 1])
  })
})
