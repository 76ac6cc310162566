/** Runs the configuration of "Before production" as the Kubernetes guide's Dockerfile does, in a project that has only shoal. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { codeBlocks } from '../../support/docs/code-blocks.ts'
import { freePortRange } from '../../support/network/free-ports.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const PAGE = 'docs/guide/before-production.md'
const read = (page: string) => readFile(join(import.meta.dirname, '../../..', page), 'utf8')

/** Returns the variables that the page exports, with a new secret for each `openssl rand`. */
function variablesOf(page: string): Record<string, string> {
  const variables = [...page.matchAll(/^export (\w+)=(.*)$/gm)].map(([, name, value = '']) => {
    const encoding = /^\$\(openssl rand -(base64|hex) 32\)$/.exec(value)?.[1] as 'base64' | 'hex' | undefined
    return [name, encoding === undefined ? value : randomBytes(32).toString(encoding)]
  })
  return Object.fromEntries(variables)
}

it('the production configuration serves, restricts, logs JSON and leaves', async () => {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const page = await read(PAGE)
  await writeFile(join(built.folder, 'package.json'), '{ "type": "module" }')
  await writeFile(join(built.folder, 'server.ts'), codeBlocks(PAGE, page)[0]?.code ?? '')
  const [, ...args]: string[] = JSON.parse(/^CMD (.*)$/m.exec(await read('docs/guide/kubernetes.md'))?.[1] ?? '')
  const variables = variablesOf(page)
  const peer = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', keys: [variables['SHOAL_KEYS']!] })
  onTestFinished(() => peer.close())
  const health = (await freePortRange(1)).at(0)
  const addresses = { SHOAL_BIND: '127.0.0.1:0', SHOAL_RPC_BIND: '127.0.0.1:0', SHOAL_HEALTH_BIND: health }
  const env = { ...variables, ...addresses, SHOAL_SEEDS: peer.address, SHOAL_NAME: 'server' }
  const server = spawn(process.execPath, args, { cwd: built.folder, env })
  onTestFinished(() => void server.kill('SIGKILL'))
  let output = ''
  for (const stream of [server.stdout, server.stderr])
    stream.on('data', (chunk) => {
      output += chunk
    })
  await until('the service runs', () => peer.getNodes('greeter').length > 0, { within: 60_000, show: () => output })

  expect(await peer.remote('greeter', 'greet', ['Ada'], { timeout: 60_000 })).toBe('Hello Ada, this is server')
  expect((await fetch(`http://${health}/ready`)).status).toBe(200)
  expect(await (await fetch(`http://${health}/metrics`)).text()).toContain('rpc_method="greeter/greet"')
  const drain = (headers: Record<string, string>) =>
    peer.call('shoal.node', 'drain', [], { nodes: ['server'], headers })
  await expect(drain({})).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  await drain({ 'shoal-operator-token': variables['SHOAL_OPERATOR_TOKENS']! })

  server.kill('SIGTERM')
  await once(server, 'close')
  await until('the server has left', () => peer.members().some(({ state }) => state === 'left'))
  const lines = output.trimEnd().split('\n')
  expect(lines.length).toBeGreaterThan(1)
  for (const line of lines)
    expect(JSON.parse(line)).toMatchObject({ level: expect.any(String), event: expect.any(String), cluster: 'shop' })
})
