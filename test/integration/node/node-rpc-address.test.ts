/** The address that a node advertises for calls. */
import { afterEach, describe, expect, it } from 'vitest'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const KEYS = [Buffer.alloc(32, 1).toString('base64')]
const WILDCARD = { keys: KEYS, rpc: { bind: '0.0.0.0:0' } }
const nodes = new TestNodes()
afterEach(() => nodes.close())

const hostOf = (address: string): string => address.replace(/:\d+$/, '')

describe('with a wildcard in rpc.bind', () => {
  it.each(['127.0.0.1:0', 'localhost:0'])('calls go to the host of gossip at %s', async (bind) => {
    const node = await nodes.start('a', { ...WILDCARD, bind })
    expect(hostOf(node.rpcAddress)).toBe(hostOf(node.address))
  })

  it.each([{ advertise: '127.0.0.2' }, { rpc: { ...WILDCARD.rpc, advertise: '127.0.0.2' } }])(
    'an explicit address wins: %j',
    async (options) => {
      const node = await nodes.start('a', { ...WILDCARD, ...options })
      expect(hostOf(node.rpcAddress)).toBe('127.0.0.2')
    },
  )
})
