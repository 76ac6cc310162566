/** Measures the memory outside the JavaScript heap that closed connections leave behind, which heap tests cannot see. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'

const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
const root = new CertificateAuthority('root')
const middle = new CertificateAuthority('middle', root)
const { cert, key } = middle.issue()
/** The long chain makes a leak of certificates stand out after few connections. */
const chain = cert + middle.ca + root.ca.repeat(6)

let built: BuiltPackage
beforeAll(async () => {
  built = await BuiltPackage.make()
})
afterAll(() => built.remove())

it.skipIf(header.glibcVersionRuntime === undefined).each([
  ['certificates', { rpc: { tls: { cert: chain, key, ca: root.ca, verifyName: false } } }],
  ['keys', { keys: [Buffer.alloc(32, 1).toString('base64')] }],
])(
  'closed connections with %s leave no native memory behind on either end',
  async (_, security) => {
    const program = `
      import { readFileSync } from 'node:fs'
      import { createClient, createNode } from 'shoal'
      const options = { cluster: 'shop', ...${JSON.stringify(security)} }
      const node = await createNode({ ...options, bind: '127.0.0.1:0' })
      await node.provide('orders', { ping() {} })
      async function mallocKbAfter(clients) {
        for (let done = 1; done <= clients; done++) {
          const client = await createClient({ ...options, seeds: [node.members()[0].address] })
          await client.stub('orders').ping()
          await client.close()
          if (done % 10 === 0) gc()
        }
        return Number(/\\[heap]\\n(?:.*\\n)*?Rss: +(\\d+)/.exec(readFileSync('/proc/self/smaps', 'utf8'))[1])
      }
      const sizes = []
      for (let round = 0; round < 6; round++) sizes.push(await mallocKbAfter(30))
      console.log(JSON.stringify(sizes.slice(1).map((size, at) => (size - sizes[at]) / 30)))
      await node.close()`
    const { stdout, stderr } = await built.run('mjs', program, { env: { NODE_OPTIONS: '--expose-gc' } })
    expect(stdout, stderr).not.toBe('')
    const kbPerConnection = (JSON.parse(stdout) as number[]).toSorted((a, b) => a - b)
    // A leaked chain takes over 50 KB on the two ends together, and the warm-up of the process takes up to 10 KB.
    expect(kbPerConnection[2], `the median of ${stdout}`).toBeLessThan(20)
  },
  120_000,
)
