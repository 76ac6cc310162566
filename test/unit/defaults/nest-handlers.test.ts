/** What the option `defaults` changes about the event handlers of a Nest server. */
import { Logger } from '@nestjs/common'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.js'
import { ShoalServer } from '../../../src/nestjs/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

/** Resolves with the error of `listen`, if there is one. */
function listen(node: ShoalNode, allExtras: Record<string, unknown>[]): Promise<unknown> {
  const server = new ShoalServer({ node })
  for (const extras of allExtras) server.addHandler('orders.placed', async () => {}, true, extras)
  return net.run(new Promise((resolve) => server.listen(resolve)))
}

describe('refusesConflictingNestHandlers', () => {
  const conflicting = [{ group: 'shop', retries: 3 }, { queue: 'shop' }]
  const message = expect.stringMatching(/'orders.placed' in the group 'shop'.*equal options or separate groups/)

  it('with the option, listen fails before the server provides anything', async () => {
    const node = await net.node({ defaults: '1.5' })
    const provide = vi.spyOn(node, 'provide')
    expect(await listen(node, conflicting)).toMatchObject({ code: 'INVALID_ARGUMENT', message })
    expect(provide).not.toHaveBeenCalled()
  })

  it('without the option, the server starts and logs a warning', async () => {
    const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    expect(await listen(await net.node(), conflicting)).toBeUndefined()
    expect(warn.mock.calls).toEqual([[message]])
  })

  it.each([
    [
      'equal options',
      [
        { group: 'shop', retries: 3 },
        { group: 'shop', retries: 3 },
      ],
    ],
    ['separate groups', [{ group: 'shop', retries: 3 }, { group: 'mail' }]],
    ['no group', [{ timeout: 500 }, {}]],
  ])('handlers with %s are accepted with the option', async (_name, allExtras) => {
    expect(await listen(await net.node({ defaults: '1.5' }), allExtras)).toBeUndefined()
  })
})
