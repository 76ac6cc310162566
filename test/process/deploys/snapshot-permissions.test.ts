/** Snapshots under the permission model of Node.js, which forbids `fsync`. */
import { readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

it('a node that may write only the folder of its snapshot saves its members', async () => {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const folder = realpathSync(temporaryFolder())
  const snapshot = join(folder, 'members')
  const options = { cluster: 'permissions', bind: '127.0.0.1:0' }
  await using seed = await createNode(options)
  const source = `import { createNode } from 'shoal'
const node = await createNode(${JSON.stringify({ ...options, seeds: [seed.address], requireSeed: true, snapshot })})
await node.close()`
  const NODE_OPTIONS = `--permission --allow-net --allow-fs-read=* --allow-fs-write=${JSON.stringify(folder)}`
  expect(await built.run('mjs', source, { env: { NODE_OPTIONS } })).toMatchObject({ code: 0 })
  expect(readFileSync(snapshot, 'utf8')).toContain(seed.address)
})
