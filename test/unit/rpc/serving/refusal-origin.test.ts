/** Only an error that user code has constructed can refuse a call. Errors that shoal creates never do. */
import { afterEach, describe, expect, it } from 'vitest'
import { RpcError as InternalRpcError, invalidArgument } from '../../../../src/base/errors.ts'
import { RpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork | undefined
afterEach(() => net?.close())

/** Calls a method with two instances, and returns the caller's error and the number of times that a handler ran. */
async function callWith(work: (node: ShoalNode) => unknown, prepare?: (network: TestNetwork) => Promise<void>) {
  const network = createTestNetwork()
  net = network
  let runs = 0
  for (const node of [await network.node(), await network.node()]) {
    node.on('fault', () => {})
    const charge = async (): Promise<void> => {
      runs++
      await work(node)
    }
    await network.run(node.provide('payments', { charge }))
  }
  const caller = await network.node()
  await prepare?.(network)
  await network.settled()
  const error = await network.run(caller.callCb('payments', 'charge', []).catch((thrown: unknown) => thrown))
  return { error, runs }
}

const RAN_ONCE = { runs: 1, error: { code: 'REMOTE', executed: 'yes' } }
const REFUSED = { error: { code: 'UNAVAILABLE', executed: 'no' } }

/** Loads the errors as a second copy of the package would. */
function secondCopy(): Promise<typeof import('../../../../src/base/errors.ts')> {
  const path = '../../../../src/base/errors.ts?second-copy'
  return import(path)
}

describe('an error that shoal created and a handler lets escape', () => {
  it('is not a refusal when publish has reached the limit of held events', async () => {
    const data = new Uint8Array(1_000_000)
    const publishUntilRejected = async (node: ShoalNode): Promise<void> => {
      for (let count = 0; count < 200; count++) await node.publish('charged', data)
    }
    const outcome = await callWith(publishUntilRejected, async (network) => {
      const mailer = await network.node()
      await network.run(mailer.subscribe('charged', () => {}, { group: 'mail', retries: 5 }))
      await network.settled()
      await network.run(mailer.shutdown())
    })
    expect(outcome).toMatchObject(RAN_ONCE)
    expect(outcome.error).toMatchObject({ remote: { code: 'OVERLOADED' } })
  })

  it.each(['UNAVAILABLE', 'OVERLOADED'] as const)('is not a refusal with the code %s and no origin', async (code) => {
    const error = new InternalRpcError(code, 'busy', { executed: 'no' })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(RAN_ONCE)
  })

  it('is not a refusal when a second copy of the package created it', async () => {
    const copy = await secondCopy()
    const error = new copy.RpcError('OVERLOADED', 'busy', { executed: 'no' })
    expect(error).not.toBeInstanceOf(RpcError)
    expect(await callWith(() => Promise.reject(error))).toMatchObject(RAN_ONCE)
  })

  it('is still an instance of the exported class', () => {
    const error = invalidArgument('bad')
    expect(error).toBeInstanceOf(RpcError)
    expect(error.constructor).toBe(RpcError)
    expect(error.stack).toMatch(/^\w+: bad\n +at (\S+\.)?invalidArgument /)
  })
})

describe('an error that user code constructed', () => {
  it.each(['UNAVAILABLE', 'OVERLOADED'] as const)('refuses the call with the code %s', async (code) => {
    const error = new RpcError(code, 'the database is down', { executed: 'no' })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(REFUSED)
  })

  it.each(['UNAVAILABLE', 'OVERLOADED'] as const)('is not a refusal if it rewords a cause with %s', async (code) => {
    const cause = new InternalRpcError(code, 'busy', { executed: 'no', service: 'mail' })
    const error = new RpcError(cause.code, 'the receipt was not sent', { executed: cause.executed, cause })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(RAN_ONCE)
  })

  it.each([
    ['an error of a driver', new Error('connection refused')],
    ['a call that failed with another code', new InternalRpcError('NO_INSTANCES', 'none', { executed: 'no' })],
    ['a call that may have run', new InternalRpcError('UNAVAILABLE', 'down', { executed: 'maybe' })],
  ])('refuses the call if its cause is %s', async (_kind, cause) => {
    const error = new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no', cause })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(REFUSED)
  })

  it('refuses the call if it is of a subclass', async () => {
    class DatabaseDown extends RpcError {}
    const error = new DatabaseDown('UNAVAILABLE', 'the database is down', { executed: 'no' })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(REFUSED)
  })

  it('refuses the call if it comes from a second copy of the package', async () => {
    const copy = await secondCopy()
    const error = new copy.PublicRpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
    expect(await callWith(() => Promise.reject(error))).toMatchObject(REFUSED)
  })

  it('is not a refusal of the outer call if outgoing middleware threw it for a nested call', async () => {
    const refuse = (): never => {
      throw new RpcError('UNAVAILABLE', 'the circuit is open', { executed: 'no' })
    }
    let client: ShoalNode
    const outcome = await callWith(
      () => client.callCb('payments', 'other', []),
      async (network) => {
        client = await network.node({ useOutgoing: [refuse] })
      },
    )
    expect(outcome).toMatchObject(RAN_ONCE)
  })
})
