/** Runs the server of the Kubernetes guide with the command of the guide's Dockerfile, in a project that has only shoal. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { BuiltPackage } from '../support/built-package.js'
import { codeBlocks } from '../support/code-blocks.js'
import { until } from '../support/until.js'

const PAGE = 'docs/guide/kubernetes.md'
const hasNodeOfImage = Number.parseInt(process.versions.node, 10) >= 24

it.skipIf(!hasNodeOfImage)("the guide's server runs without a loader, and logs only JSON records", async () => {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const guide = await readFile(join(import.meta.dirname, '../..', PAGE), 'utf8')
  await writeFile(join(built.folder, 'package.json'), '{ "type": "module" }')
  await writeFile(join(built.folder, 'server.ts'), codeBlocks(PAGE, guide)[0]?.code ?? '')
  const [, ...args]: string[] = JSON.parse(/^CMD (.*)$/m.exec(guide)?.[1] ?? '')
  const env = {
    SHOAL_CLUSTER: 'shop',
    SHOAL_BIND: '127.0.0.1:0',
    SHOAL_HEALTH_BIND: '127.0.0.1:0',
    SHOAL_KEYS: Buffer.alloc(32, 1).toString('base64'),
  }
  const server = spawn(process.execPath, args, { cwd: built.folder, env })
  onTestFinished(() => void server.kill('SIGKILL'))
  let output = ''
  for (const stream of [server.stdout, server.stderr])
    stream.on('data', (chunk) => {
      output += chunk
    })
  await until('the service runs', () => output.includes('greeter'), { within: 60_000, show: () => output })
  server.kill('SIGTERM')
  await once(server, 'close')

  const lines = output.trimEnd().split('\n')
  expect(lines.length).toBeGreaterThan(1)
  for (const line of lines)
    expect(JSON.parse(line)).toMatchObject({ level: expect.any(String), event: expect.any(String), cluster: 'shop' })
})
