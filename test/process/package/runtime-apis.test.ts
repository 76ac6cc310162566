/** Runs the built package in processes whose runtime APIs are missing or broken, or whose heap is limited. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

const OPTIONAL_APIS = `[
  [require('node:v8'), 'getHeapSpaceStatistics'],
  [require('node:os'), 'totalmem'],
  [process, 'constrainedMemory'],
  [process, 'resourceUsage'],
  [process, 'memoryUsage'],
  [performance, 'eventLoopUtilization'],
  [PerformanceObserver.prototype, 'observe'],
]`

it.for([
  { state: 'are missing', replacement: 'undefined' },
  { state: 'throw', replacement: "() => { throw new Error('not implemented') }" },
])(
  'a node serves calls and reports its memory when the APIs that measure a process $state',
  async ({ replacement }) => {
    const source = `for (const [owner, name] of ${OPTIONAL_APIS}) Object.defineProperty(owner, name, { value: ${replacement} })
require('shoal').createNode({ cluster: 'test', bind: '127.0.0.1:0', keys: [new Uint8Array(32)] }).then(async (node) => {
  await node.provide('math', { double: (n) => 2 * n })
  console.log(await node.callCb('math', 'double', [21], { forceRemote: true, timeout: 60000 }), node.inspect().memory.used)
  await node.shutdown()
})`
    expect(await built.run('cjs', source)).toMatchObject({ code: 0, stdout: '42 0\n' })
  },
)

it('a node in a worker thread reports the heap limit of that thread', async () => {
  const source = `const { Worker, isMainThread } = require('node:worker_threads')
if (isMainThread) new Worker(__filename, { resourceLimits: { maxOldGenerationSizeMb: 64 } })
else require('shoal').createNode({ cluster: 'test', bind: '127.0.0.1:0' }).then((node) => {
  console.log(node.inspect().memory.heapLimitBytes / 2 ** 20)
  return node.close()
})`
  expect(await built.run('cjs', source)).toMatchObject({ code: 0, stdout: '64\n' })
})

it('importing the package does not load the modules for encryption', async () => {
  const source = `import 'shoal'
console.log(process.moduleLoadList.filter((name) => /^NativeModule (crypto|tls)$/.test(name)).length)`
  expect(await built.run('mjs', source)).toMatchObject({ code: 0, stdout: '0\n' })
})
