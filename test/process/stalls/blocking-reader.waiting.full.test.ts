/** A client does synchronous work for each item, and for longer in total than a provider waits for a pong. */
import { existsSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, it, vi } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'

const KEYS = [Buffer.alloc(32, 1).toString('base64')]

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

it.concurrent.for([
  ['an open stream', {}, 400],
  ['an open stream over TLS', { keys: KEYS }, 400],
  ['a fully received stream', {}, 60],
] as const)(
  'a client keeps its streams while it works through %s',
  { timeout: 180_000 },
  async ([, security, count], { expect }) => {
    const options = { cluster: 'reader', ...security }
    await using node = await createNode({ ...options, bind: '127.0.0.1:0' })
    await node.provide(
      'numbers',
      {
        async *upTo(last: number) {
          for (let number = 1; number <= last; number++) yield number
        },
      },
      { version: '1.0.0' },
    )
    const source = `import { createClient, defineService, stream } from 'shoal'
const Numbers = defineService('numbers', { version: '1.0.0' }, { upTo: stream({ timeout: Infinity }) })
const numbers = (await createClient(${JSON.stringify({ ...options, seeds: [node.address] })})).stub(Numbers)
const [worked, other] = [numbers.upTo(${count}), numbers.upTo(1000)]
await worked.next()
await other.next()
// This round trip gives both buffers time to fill.
for await (const _ of numbers.upTo(1000));
let total = 2
for await (const number of worked) {
  if (number <= 50) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000)
  total++
}
for await (const _ of other) total++
process.stdout.write(String(total))`
    expect(await built.run('mjs', source, { limitMs: 150_000 })).toMatchObject({
      code: 0,
      stdout: String(count + 1_000),
    })
  },
)

it.concurrent('a timeout signal does not cancel a reader that needs only buffered items', async ({ expect }) => {
  await using node = await createNode({ cluster: 'reader', bind: '127.0.0.1:0' })
  await node.provide(
    'numbers',
    {
      async *upTo(last: number) {
        for (let number = 1; number <= last; number++) yield number
      },
    },
    { version: '1.0.0' },
  )
  const source = `import { createClient, defineService, stream } from 'shoal'
const Numbers = defineService('numbers', { version: '1.0.0' }, { upTo: stream({ timeout: Infinity }) })
const client = await createClient(${JSON.stringify({ cluster: 'reader', seeds: [node.address] })})
const timeout = new AbortController()
const worked = client.stub(Numbers, { signal: timeout.signal }).upTo(1000)
await worked.next()
for await (const _ of client.stub(Numbers).upTo(1000));
setTimeout(() => timeout.abort(), 10_000)
for await (const number of worked) {
  if (number === 20) break
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000)
}
process.stdout.write('finished')`
  expect(await built.run('mjs', source, { limitMs: 150_000 })).toMatchObject({ code: 0, stdout: 'finished' })
})

// Other systems may discard the unread input of a connection that the peer has reset.
it.runIf(process.platform === 'linux').concurrent(
  'a reader that pings without yielding receives the last items of a provider that has closed',
  { timeout: 180_000 },
  async ({ expect }) => {
    // The reader cannot send anything while it blocks, so it removes this folder to show that it has begun.
    const marker = mkdtempSync(join(tmpdir(), 'shoal-reader-'))
    await using node = await createNode({ cluster: 'reader', bind: '127.0.0.1:0' })
    await node.provide(
      'numbers',
      {
        async *upTo(last: number) {
          for (let number = 1; number <= last; number++) yield number
        },
        async *inTwoPages() {
          yield* Array(40).fill('first')
          await vi.waitUntil(() => !existsSync(marker), 60_000)
          yield 'last'
          setImmediate(() => void node.close())
        },
      },
      { version: '1.0.0' },
    )
    const source = `import { rmdirSync } from 'node:fs'
import { createClient, defineService, stream } from 'shoal'
const Numbers = defineService('numbers', { version: '1.0.0' }, { upTo: stream(), inTwoPages: stream({ timeout: Infinity }) })
const client = await createClient(${JSON.stringify({ cluster: 'reader', seeds: [node.address] })})
const worked = client.stub(Numbers, { signal: new AbortController().signal }).inTwoPages()
await worked.next()
for await (const _ of client.stub(Numbers).upTo(1000));
rmdirSync(${JSON.stringify(marker)})
for await (const page of worked) {
  if (page === 'last') process.stdout.write(page)
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000)
}`
    expect(await built.run('mjs', source, { limitMs: 150_000 })).toMatchObject({ code: 0, stdout: 'last' })
  },
)
