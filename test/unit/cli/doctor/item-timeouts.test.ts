/** Tests how the error, the metrics and `doctor` describe a stream that ends by `itemTimeout`. */
import { expect, it } from 'vitest'
import { currentCall, defineService, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { lines, runChecks } from '../../../support/cli/doctor-simulation.ts'

const tail = stream<[string[]], string>({ timeout: Number.POSITIVE_INFINITY, itemTimeout: 1_000 })
const Logs = defineService('logs', { version: '1.0.0' }, { tail })

async function start(net: TestNetwork, maxInFlight = 100) {
  const [web, worker] = [await net.node({ name: 'web' }), await net.node({ name: 'worker' })]
  async function* tail(items: string[]) {
    yield* items
    await new Promise((resolve) => currentCall()?.signal.addEventListener('abort', resolve))
  }
  await worker.provide(Logs, { tail }, { maxInFlight })
  await net.settled()
  web.metrics()
  const countedCode = () =>
    /^rpc_client_call_duration_seconds_count.*logs.*rpc_status_code="(\w+)".* 1$/m.exec(web.metrics())?.[1]
  return { web, worker, countedCode }
}

it.each([
  ['its handler', true, /itemTimeout of 1000 ms$/],
  ['an instance', false, /itemTimeout of 1000 ms.*still waiting for an instance/],
])('counts a timeout if the stream still waits for %s', async (_, matches, message) => {
  await using net = createTestNetwork()
  const { web, countedCode } = await start(net)
  const logs = web.stub(Logs, { where: () => matches })
  await expect(net.run(logs.tail([]).next())).rejects.toThrow(message)
  expect(countedCode()).toBe('DEADLINE_EXCEEDED')
})

it('says that a stream waited for a slot, and emits no fault for maxInFlight', async () => {
  await using net = createTestNetwork()
  const { web, countedCode } = await start(net, 1)
  const faults: Error[] = []
  web.on('fault', (fault) => faults.push(fault))
  const logs = web.stub(Logs, { itemTimeout: 12_000 })
  const open = logs.tail(['line'])
  await net.run(open.next())
  await expect(net.run(logs.tail([]).next())).rejects.toThrow(/itemTimeout.*concurrency slot/)
  expect(countedCode()).toBe('DEADLINE_EXCEEDED')
  expect(faults).toEqual([])
  await open.return()
})

it.each([[[]], [['line']]])('doctor prints only a note if readers time out after the items %j', async (items) => {
  await using net = createTestNetwork()
  const { web, worker } = await start(net)
  async function follow() {
    for await (const _ of web.stub(Logs).tail(items));
  }
  await net.run(Promise.allSettled(Array.from({ length: 30 }, follow)))
  expect(await runChecks(net, web, worker)).toEqual(lines("note calls: a stream of 'logs' on 'worker' .*itemTimeout"))
  await net.advance(15 * 60_000)
  expect(await runChecks(net, web, worker)).toEqual([])
})
