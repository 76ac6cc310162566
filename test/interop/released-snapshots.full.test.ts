/** The snapshot file of every release, as the only seed of a node of this version. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../src/index.ts'
import { importRelease, isInHistory, RELEASES } from '../support/package/released-versions.ts'
import { temporaryFolder } from '../support/temporary-file.ts'
import { until } from '../support/until.ts'

for (const { name: release } of RELEASES)
  it.skipIf(!isInHistory(release))(`a node finds its cluster through a snapshot of ${release}`, async () => {
    const options = { cluster: 'shop', bind: '127.0.0.1:0' }
    const snapshot = join(temporaryFolder(), 'members.json')
    const released = await importRelease(release)
    const member = await createNode({ ...options, name: 'member' })
    onTestFinished(() => member.close())
    const old = await released.createNode({ ...options, name: 'old', seeds: [member.address], snapshot })
    onTestFinished(() => old.close())
    await until('the release has joined', () => old.members().length === 2)
    await old.close()
    expect(await readFile(snapshot, 'utf8')).toContain(member.address)

    const node = await createNode({ ...options, name: 'new', snapshot, requireSeed: true })
    onTestFinished(() => node.close())
    expect(node.members()).toContainEqual(expect.objectContaining({ name: 'member', state: 'alive' }))
  })
