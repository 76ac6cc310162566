/** The advice of `provide` for a service whose previous registration has not stopped yet. */
import { expect, it, onTestFinished } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('provide advises to await the stop while the stop hook is running, and succeeds afterwards', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const node = await net.node()
  const provide = () => node.provide('mail', { send: () => {} }, { stop: () => net.sleep(500) })
  const registration = await provide()
  await expect(provide()).rejects.toThrow('stop it first')
  const stopped = registration.stop()
  await net.advance(100)
  const message = expect.stringContaining('await registration.stop()')
  await expect(provide()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT', message })
  await net.run(stopped)
  expect((await provide()).status).toBe('running')
})
