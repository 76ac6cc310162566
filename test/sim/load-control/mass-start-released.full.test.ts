/**
 * A mass start in which half of the nodes run version 1.1.0. Those nodes send their updates to the oldest member and
 * fetch the state from it, whichever version that member runs.
 */
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { beforeAll, describe, expect, it } from 'vitest'
import { bundleRelease } from '../../../harness/releases.js'
import type { ShoalNode } from '../../../src/index.js'
import { isInHistory } from '../../support/package/released-versions.js'
import { importBundle, type Shoal } from '../releases/builds.js'

const NODES = 60
/** The record of a service with this many methods does not fit in a gossip packet. */
const METHOD_NAMES = Array.from({ length: 60 }, (_, i) => `findOpenInvoices${i}`)

/** Adds the working tree beside a release. Its test network runs the release for names that begin with `released`. */
async function addWorkingTree(releaseFolder: string): Promise<void> {
  const folder = join(releaseFolder, '../current')
  await cp(resolve(import.meta.dirname, '../../../src'), folder, { recursive: true })
  const file = join(folder, 'testing/test-network.ts')
  const source = await readFile(file, 'utf8')
  expect(source).toContain('= startNode(')
  const edited = source.replace('= startNode(', "= (name.startsWith('released') ? startReleased : startNode)(")
  await writeFile(file, `import { startNode as startReleased } from '../../src/node/create-node.js'\n${edited}`)
}

function forEachMethod<T>(value: T): Record<string, T> {
  return Object.fromEntries(METHOD_NAMES.map((name) => [name, value]))
}

describe.skipIf(!isInHistory('1.1.0'))('a mass start with half of the nodes on 1.1.0', () => {
  let shoal: Shoal

  beforeAll(async () => {
    const folder = await mkdtemp(join(tmpdir(), 'shoal-mixed-'))
    try {
      const entryPoints = ['current', 'current/testing']
      shoal = await importBundle(await bundleRelease('1.1.0', entryPoints, folder, addWorkingTree))
    } finally {
      await rm(folder, { recursive: true, force: true })
    }
  })

  it.each([
    ['released', 'current'],
    ['current', 'released'],
  ])('converges within 10 s without deaths if the oldest member runs the %s version', async (oldest, other) => {
    const Billing = shoal.defineService('billing', { version: '1.0.0' }, forEachMethod(shoal.method<[], number>()))
    const net = shoal.createTestNetwork({ seed: 1, latencyMs: 0.5, jitterMs: 1 })
    const deaths: string[] = []
    const start = async (index: number): Promise<ShoalNode> => {
      const name = `${index % 2 === 0 ? oldest : other}-${index}`
      const node = await net.node({ name, seeds: index === 0 ? [] : [`${oldest}-0`] })
      node.on('member', ({ type, member }) => type === 'dead' && deaths.push(member.name))
      await net.run(node.provide(Billing, forEachMethod(answer)))
      return node
    }
    try {
      const first = await start(0)
      await net.advance(2_000)
      const nodes = [first, ...(await Promise.all(Array.from({ length: NODES - 1 }, (_, i) => start(i + 1))))]
      await net.advance(10_000)
      expect(nodes.map((node) => node.getNodes(Billing).length)).toEqual(nodes.map(() => NODES))
      expect(deaths).toEqual([])
    } finally {
      await net.close()
    }
  })
})

function answer(): number {
  return 1
}
