/** Tests the async context of handlers in a process that imports shoal during a request. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Bundle, bundle } from '../../../harness/bundle.ts'

/** This flag selects another implementation of `AsyncLocalStorage`. */
const FLAGS = [[], ['--no-async-context-frame']]

let program: Bundle
beforeAll(async () => {
  program = await bundle('src/index.ts')
})
afterAll(() => rm(program.folder, { recursive: true, force: true }))

/** Returns the tenant that each kind of handler reads, for a local and for a remote caller. */
async function readTenants(flags: readonly string[]): Promise<unknown> {
  const source = `
    import { AsyncLocalStorage } from 'node:async_hooks'
    import { randomBytes } from 'node:crypto'
    const tenants = new AsyncLocalStorage()
    const { createNode } = await tenants.run('importer', () => import(${JSON.stringify(pathToFileURL(program.file).href)}))
    const keys = [randomBytes(32).toString('base64')]
    const options = { cluster: 'shop', bind: '127.0.0.1:0', keys, loadShedding: false }
    const read = () => tenants.getStore() ?? 'none'
    let report
    const local = await createNode({ ...options, seeds: [] })
    await local.subscribe('viewed', () => report(read()))
    await local.subscribe('changed', () => report(read()), { group: 'indexer', retries: 1 })
    await local.provide('pages', { read, async *watch() { yield read() } })
    const remote = await createNode({ ...options, seeds: [local.address] })
    await remote.waitForServices(['pages'])
    const publish = (node, event) => new Promise((resolve) => {
      report = resolve
      node.publish(event, 1)
    })
    const callFrom = (node) => tenants.run('caller', async () => ({
      method: await node.callCb('pages', 'read', []),
      stream: (await node.streamCb('pages', 'watch', []).next()).value,
      subscriber: await publish(node, 'viewed'),
      group: await publish(node, 'changed'),
    }))
    console.log(JSON.stringify({ local: await callFrom(local), remote: await callFrom(remote) }))
    await Promise.all([local.close(), remote.close()])`
  const args = [...flags, '--input-type=module', '--eval', source]
  return JSON.parse((await promisify(execFile)(process.execPath, args, { timeout: 60_000 })).stdout)
}

describe.for(FLAGS.map((flags) => ({ flags })))(
  'after an import during a request, with the flags $flags',
  ({ flags }) => {
    it('handlers and subscribers start in an empty async context', async () => {
      const empty = { method: 'none', stream: 'none', subscriber: 'none', group: 'none' }
      expect(await readTenants(flags)).toEqual({ local: empty, remote: empty })
    })
  },
)
