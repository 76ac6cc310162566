/**
 * Installs the packed package in a user's project, and uses it with Jest and with a TypeScript setup that checks and
 * emits declarations. `npm run test:full` builds the package first.
 */
import { execFile } from 'node:child_process'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'

const ROOT = resolve(import.meta.dirname, '../../..')
const OLDEST_TYPESCRIPT = '5.6'

let project: string

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), 'shoal-project-'))
  const packed = await run(ROOT, 'npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', project)
  await writeFile(join(project, 'package.json'), '{}')
  const quiet = ['--no-audit', '--no-fund', '--prefer-offline']
  const tools = ['jest@30', `typescript@${OLDEST_TYPESCRIPT}`, '@types/node@26']
  await run(project, 'npm', 'install', ...quiet, `./${packed.trim()}`, ...tools)
  for (const name of ['@nestjs', 'rxjs', 'socket.io-adapter', 'zod'])
    await symlink(join(ROOT, 'node_modules', name), join(project, 'node_modules', name))
})

afterAll(() => rm(project, { recursive: true, force: true }))

/** Returns the output of the command, or rejects with that output if the command fails. */
async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(command, args, { cwd }).catch((error) => {
    throw new Error(`${error.stdout}${error.stderr}`)
  })
  return stdout
}

it('runs in plain Jest, which can spy on its exports', async () => {
  await writeFile(
    join(project, 'node.test.js'),
    `const { isRpcError } = require('shoal')
const { createTestNetwork } = require('shoal/testing')
test('a call and a failed one', async () => {
  const network = createTestNetwork()
  const [users, web] = [await network.node({ name: 'users' }), await network.node({ name: 'web' })]
  await users.provide('users', { get: (id) => ({ id, at: new Date(0), bytes: new Uint8Array(2) }) })
  await web.waitForServices(['users'])
  expect(await web.callCb('users', 'get', ['42'])).toEqual({ id: '42', at: new Date(0), bytes: new Uint8Array(2) })
  const failure = await web.callCb('users', 'put', []).catch((error) => error)
  expect(isRpcError(failure, 'NO_METHOD')).toBe(true)
  await network.close()
})
test('a spy replaces an export', async () => {
  jest.spyOn(require('shoal'), 'createNode').mockResolvedValue('mock')
  expect(await require('shoal').createNode()).toBe('mock')
})
`,
  )
  await run(project, 'npx', 'jest')
})

const DECLARED = {
  'client.mts': `import { createNode, defineService, method, stream } from 'shoal'
export const Users = defineService('users', { version: '1.0.0' }, { get: method<[id: string], string>(), all: stream<[], string>() })
const node = await createNode()
export const users = node.stub(Users)
export const quick = users.$with({ timeout: 500 })
export const named = node.stub('users')
export const changes = node.watch('users')
export const { callCb, callCbAll, call, remote, streamCb, provide, stub, waitForServices, watch, join, ping, leave } = node
export const [health, state, members] = [node.health(), node.inspect(), node.members()]
`,
  'network.mts': `import { createTestNetwork } from 'shoal/testing'
export const network = createTestNetwork()
export const node = await network.node({ name: 'a' })
`,
  'swim.mts': `import Swim from 'shoal/swim'
export const swim = new Swim({ local: { host: '127.0.0.1:11000', meta: { app: 'shop' } }, codec: 'msgpack' })
export const apps = swim.members().map(({ meta }) => meta.app)
`,
  'swim.cts': `import Swim = require('shoal/swim')
export const swim = new Swim({ local: { host: '127.0.0.1:11000' } })
export const members = swim.members()
`,
  'shop.mts': `import { createServer } from 'node:http'
import { createNode, defineService, event, method } from 'shoal'
import { createGateway } from 'shoal/http'
import { keyedState, sqliteStore } from 'shoal/keyed'
import { ShoalClient, ShoalServer } from 'shoal/nestjs'
import { runOnce } from 'shoal/once'
import { createAdapter } from 'shoal/socket.io'
import { z } from 'zod'
export const Orders = defineService('orders', { version: '1.0.0' }, {
  total: method({ http: 'GET /orders/:id', input: z.object({ id: z.string() }), output: z.number() }),
  placed: event<{ id: string }>(),
})
await using node = await createNode()
await node.provide(Orders, { total: ({ id }) => id.length })
await node.publish(Orders.events.placed, { id: '42' })
export const report = await runOnce(node, 'report:1', () => node.stub(Orders).total({ id: '42' }))
// @ts-expect-error The ID must be a string.
await node.stub(Orders).total({ id: 42 })
export const totals = keyedState<number>(node, Orders, { store: sqliteStore('shop.db', 'totals') })
// @ts-expect-error A state must be JSON.
keyedState<{ at: Date }>(node, Orders, { store: sqliteStore('shop.db', 'dates') })
export const feed = totals.watch('42')
export const gateway = createGateway(node, [Orders])
createServer(gateway.listener)
export const adapter = createAdapter(node, { name: 'chat' })
export const nest = { strategy: new ShoalServer({ node }), client: new ShoalClient({ node }) }
`,
}

it('has types that work with the oldest supported TypeScript and in the declarations that users emit', async () => {
  expect(await readFile(join(ROOT, 'docs/stability.md'), 'utf8')).toContain(`TypeScript ${OLDEST_TYPESCRIPT} or later`)
  const { exports } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'))
  for (const path of Object.keys(exports).filter((path) => path !== './package.json'))
    expect(Object.values(DECLARED).join('')).toContain(`from '${path.replace('.', 'shoal')}'`)
  const options =
    '--strict --declaration --outDir out --target es2022 --module nodenext --types node --skipLibCheck false'
  for (const [file, source] of Object.entries(DECLARED)) await writeFile(join(project, file), source)
  // In a single compilation, one entry point could supply a type that another entry point fails to export.
  for (const files of [['shop.mts'], ['client.mts'], ['network.mts'], ['swim.mts', 'swim.cts']])
    await run(project, 'npx', 'tsc', ...options.split(' '), ...files)
})

it('is built when npm installs it from a git URL', async () => {
  // npm runs `prepare` in its clone, after the development dependencies are installed there.
  const { scripts } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'))
  expect(scripts.prepare).toBe('npm run build')
})
