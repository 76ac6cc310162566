import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { ShoalServer } from '../../../src/nestjs/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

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

describe('handlers with the same pattern', () => {
  const message = expect.stringMatching(/'orders.placed' in the group 'shop'.*equal options or separate groups/)

  it.each([{ retries: 3 }, { maxInFlight: 1 }, { timeout: 50 }])(
    'fail listen before the server provides anything if only one of a group has %o',
    async (own) => {
      const conflicting = [{ group: 'shop', ...own }, { queue: 'shop' }]
      const node = await net.node()
      const provide = vi.spyOn(node, 'provide')
      expect(await listen(node, conflicting)).toMatchObject({ code: 'INVALID_ARGUMENT', message })
      expect(provide).not.toHaveBeenCalled()
    },
  )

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
  ])('are accepted with %s', async (_name, allExtras) => {
    expect(await listen(await net.node(), allExtras)).toBeUndefined()
  })
})

describe('a server without the option service', () => {
  async function listenTo(pattern: unknown, isEvent: boolean, service?: string): Promise<unknown> {
    const server = new ShoalServer({ node: await net.node(), service })
    server.addHandler(pattern, async () => {}, isEvent)
    return net.run(new Promise((resolve) => server.listen(resolve)))
  }

  it.each(['findAll', { cmd: 'users.findAll' }, '*.get', '>'])(
    'refuses the message pattern %o, which another application may have too',
    async (pattern) => {
      expect(await listenTo(pattern, false)).toMatchObject({
        code: 'INVALID_ARGUMENT',
        message: expect.stringMatching(
          /names no service.*clients without that option.*service: 'nest'.*authorize and waitForServices/,
        ),
      })
      expect(await listenTo(pattern, false, 'nest')).toBeUndefined()
    },
  )

  it.each([
    ['orders.get', false],
    ['orders.*', false],
    ['placed', true],
  ])('accepts the pattern %s (event: %s)', async (pattern, isEvent) => {
    expect(await listenTo(pattern, isEvent)).toBeUndefined()
  })
})
