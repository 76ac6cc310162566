/** The HTTP gateway under load, while its providers are killed. */
import { type ChildProcess, fork } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { expect, it, onTestFinished } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'
import { createGateway } from '../../../src/http/index.ts'
import { type Order, Shop, WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const PROVIDERS = 6
const CLIENTS = 32

it('no GET fails while providers are killed one by one, as long as one instance is alive', async () => {
  const [nodes, servers, program] = [
    new TestNodes(),
    new WebServers(),
    await bundle('test/support/http/http-provider.ts'),
  ]
  const providers = new Map<string, ChildProcess>()
  let isOver = false
  onTestFinished(async () => {
    isOver = true
    for (const child of providers.values()) child.kill('SIGKILL')
    await servers.close()
    await nodes.close()
    await rm(program.folder, { recursive: true, force: true })
  })
  const gateway = await nodes.start('gateway')
  for (let index = 0; index < PROVIDERS; index++) {
    const options = { cluster: nodes.cluster, name: `shop-${index}`, bind: '127.0.0.1:0', seeds: [gateway.address] }
    providers.set(options.name, fork(program.file, [JSON.stringify(options)], { execArgv: [] }))
  }
  await gateway.waitForServices([Shop], { min: PROVIDERS })
  const url = await servers.listen(createGateway(gateway, [Shop]).listener)

  const failures: string[] = []
  let answered = 0
  let onAnswer = (_by: string): void => {}
  const client = async (): Promise<void> => {
    while (!isOver) {
      const response = await fetch(`${url}/orders/7`)
      if (response.ok) onAnswer(((await response.json()) as Order).item)
      else failures.push(await response.text())
      answered++
    }
  }
  const clients = Array.from({ length: CLIENTS }, client)
  const more = (count: number) => until(`${count} more are answered`, () => answered >= count)
  // Kills the provider that has just answered, which is certain to be in use however the gateway balances.
  const killBusy = () =>
    new Promise<void>((resolve) => {
      onAnswer = (by) => {
        providers.get(by)?.kill('SIGKILL')
        if (!providers.delete(by)) return
        onAnswer = () => {}
        resolve()
      }
    })
  while (providers.size > 1) {
    await more(answered + 500)
    await killBusy()
  }
  await more(answered + 500)
  isOver = true
  await Promise.all(clients)
  expect(failures).toEqual([])

  await Promise.all([
    killBusy(),
    fetch(`${url}/orders/7`).then(async (last) => onAnswer(((await last.json()) as Order).item)),
  ])
  await until('the last one is missed', async () => (await fetch(`${url}/orders/7`)).status === 503)
})
