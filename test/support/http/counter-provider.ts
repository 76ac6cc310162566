/** A process that provides one counter. Each version is a file in a folder that all providers share. */
import { linkSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { closeOnSignal, createNode } from '../../../src/index.ts'
import { type KeyedStore, keyedState } from '../../../src/keyed/index.ts'
import { Counters } from './counter-service.ts'

const [options = '{}', folder = ''] = process.argv.slice(2)
process.on('disconnect', () => process.exit(0))
process.channel?.unref()
const node = await createNode(JSON.parse(options))
closeOnSignal(node)
const store: KeyedStore = {
  load() {
    const version = Math.max(0, ...readdirSync(folder).map(Number).filter(Number.isInteger))
    return version === 0 ? undefined : JSON.parse(readFileSync(join(folder, `${version}`), 'utf8'))
  },
  save(_id, next) {
    const draft = join(folder, node.name)
    writeFileSync(draft, JSON.stringify(next))
    try {
      linkSync(draft, join(folder, `${next.version}`)) // Atomic, and fails if another provider has saved this version.
      return true
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
      throw error
    } finally {
      rmSync(draft)
    }
  },
}
const counters = keyedState<{ count: number }>(node, Counters, { store })
await node.provide(Counters, {
  async raiseTo(id, count) {
    await counters.update(id, (state) => ({ count: Math.max(count, state?.count ?? 0) }))
  },
  watch: ({ id }) => counters.watch(id),
})
