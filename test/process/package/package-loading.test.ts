/** Checks what the built package loads when a node starts, and how its code appears in stack traces. */
import { readFile } from 'node:fs/promises'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

it('a node without keys loads no CommonJS package, and none of the built-in modules for encryption and HTTP', async () => {
  const source = `import { createRequire } from 'node:module'
const loadedBefore = process.moduleLoadList.length
const { createNode } = await import('shoal')
const node = await createNode({ cluster: 'test', bind: '127.0.0.1:0' })
const builtins = process.moduleLoadList.slice(loadedBefore).map((name) => name.replace('NativeModule ', ''))
console.log(JSON.stringify({ builtins, packages: Object.keys(createRequire(import.meta.url).cache) }))
await node.close()`
  const { builtins, packages } = JSON.parse((await built.run('mjs', source)).stdout)
  expect(builtins).toContain('dgram')
  expect(['crypto', 'tls', 'http', 'https', 'fs/promises'].filter((name) => builtins.includes(name))).toEqual([])
  // An import of `node:util` would load this module and a dozen others.
  expect(builtins).not.toContain('internal/util/parse_args/parse_args')
  // An import of `node:fs` would load the file streams.
  expect(builtins).not.toContain('internal/fs/streams')
  expect(packages).toEqual([])
})

it.for([
  { format: 'mjs', load: "import { createNode } from 'shoal'" },
  { format: 'cjs', load: "const { createNode } = require('shoal')" },
] as const)(
  'a stack trace in a $format program names functions and points to readable code below the name of its source file',
  async ({ format, load }) => {
    const source = `${load}
createNode({ cluster: 42 }).catch((error) => console.log(error.stack))`
    const { stdout } = await built.run(format, source)
    const [, file = '', line = ''] = /at resolveOptions \((.+):(\d+):\d+\)/.exec(stdout) ?? []
    expect(file, stdout).toContain('dist')
    const lines = (await readFile(file.startsWith('file:') ? fileURLToPath(file) : file, 'utf8')).split('\n')
    expect(lines[Number(line) - 1]).toMatch(/^ {2}.{1,200}$/)
    const sources = lines.slice(0, Number(line)).filter((text) => text.startsWith('// src/'))
    expect(sources.at(-1)).toBe('// src/node/options/resolve-options.ts')
  },
)

it('an error in a CommonJS program starts its JSON with the name, and uses the accessors of a subclass', async () => {
  const source = `const { RpcError } = require('shoal')
class RedactedError extends RpcError {
  get data() { return 'redacted' }
  set data(value) {}
}
console.log(JSON.stringify(new RedactedError('TIMEOUT', 'too late', { executed: 'no', data: 'secret' })))`
  expect((await built.run('cjs', source)).stdout.trim()).toBe('{"name":"RpcError","code":"TIMEOUT","executed":"no"}')
})

it('the trace of a call in a CommonJS program has either a result or an error property', async () => {
  const source = `require('node:diagnostics_channel').subscribe('tracing:shoal:rpc:call:asyncEnd', (trace) => {
  console.log(['result', 'error'].filter((key) => key in trace).join())
})
require('shoal').createNode({ cluster: 'test', bind: '127.0.0.1:0' }).then(async (node) => {
  await node.provide('users', { count: () => 1 })
  await node.callCb('users', 'count', [])
  await node.callCb('users', 'missing', []).catch(() => {})
  await node.close()
})`
  expect((await built.run('cjs', source)).stdout.trim()).toBe('result\nerror')
})
