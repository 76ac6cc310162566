/** If both a handler and the disposal of one of its resources fail, the message has both errors. */
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import { messageOf } from '../../../../src/base/names.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const failing = (message: string): Disposable => ({
  [Symbol.dispose]() {
    throw new Error(message)
  },
})

it('the caller learns the error of the handler and of each disposal', async () => {
  await using net = createTestNetwork()
  const [provider, caller] = [await net.node(), await net.node()]
  await provider.provide('bank', {
    pay() {
      using _lock = failing('no unlock')
      using _transaction = failing('no rollback')
      throw new Error('declined')
    },
  })
  await net.settled()
  const message = 'declined (then a disposal failed: no rollback) (then a disposal failed: no unlock)'
  await expect(net.run(caller.callCb('bank', 'pay', []))).rejects.toMatchObject({
    message: expect.stringContaining(message),
    remote: { message },
  })
})

it('an inner error without a message is described by its own inner errors', () => {
  const error = new SuppressedError(new AggregateError([new Error('refused')]), 'declined')
  expect(messageOf(error)).toBe('declined (then a disposal failed: refused)')
})

it('the error of another realm is recognized', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const error = runInNewContext("new SuppressedError(new Error('no rollback'), new Error('declined'))")
  await node.provide('bank', { pay: () => Promise.reject(error) })
  await expect(net.run(node.callCb('bank', 'pay', []))).rejects.toThrow(
    'declined (then a disposal failed: no rollback)',
  )
})
