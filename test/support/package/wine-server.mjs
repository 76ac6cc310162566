/** A node for the tests under Wine. It is configured by environment variables, and prints its Windows pid. */
import { closeOnSignal, createNode } from 'shoal'

const node = await createNode()
closeOnSignal(node, { delay: 0 })

await node.subscribe('greeting', (data) => console.log(`received ${data}`))
await node.provide(
  'windows',
  {
    name: () => node.name,
    echo: (value) => value,
    async *count(to) {
      for (let n = 0; n < to; n++) yield n
    },
    async callLinux() {
      await node.waitForServices(['linux'])
      return node.callCb('linux', 'platform', [], { timeout: 50_000 })
    },
  },
  { stop: () => console.log('the stop hook ran') },
)
console.log(`ready on ${process.platform} as ${process.pid}`)
