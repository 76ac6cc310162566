/**
 * A node for the tests on Deno and Bun. Its argument holds the options of `createNode` as JSON. It prints one line: its
 * addresses, or the error that prevented its start.
 */
import { EventEmitter } from 'node:events'
import { closeOnSignal, createNode, currentCall } from 'shoal'

const options = JSON.parse(process.argv[2])
const node = await createNode(options).catch(({ code, message }) => {
  console.log(JSON.stringify({ code, message }))
  process.exit(1)
})
closeOnSignal(node, { delay: 0 })

class Guest extends EventEmitter {
  echo(value) {
    return value
  }

  async who() {
    await new Promise((resolve) => setTimeout(resolve, 1))
    return currentCall().caller.node
  }

  async *count(to) {
    for (let n = 0; n < to; n++) yield n
  }

  async callHost(value, service = 'host') {
    await node.waitForServices([service])
    return node.callCb(service, 'echo', [value], { timeout: 60_000 }).catch(({ message }) => message)
  }

  publish(name, data) {
    return node.publish(name, data)
  }

  setTls(tls) {
    try {
      node.setTls(tls)
      return 'replaced'
    } catch ({ message }) {
      return message
    }
  }
}

await node.provide('guest', new Guest(), { only: ['echo', 'who', 'count', 'callHost', 'publish', 'setTls'] })
console.log(JSON.stringify({ address: node.address, healthAddress: node.healthAddress }))
