/** `defaults` is no option, so a program that passes it fails at once. */
import { expect, it } from 'vitest'
import { createClient, createNode } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const GIVEN = { cluster: 'shop', defaults: '1.5' }
const UNKNOWN = { code: 'INVALID_OPTION', message: expect.stringMatching(/^unknown option.*'defaults'/) }

it('createNode and createClient refuse the option defaults as unknown', async () => {
  await expect(createNode({ ...GIVEN, bind: '127.0.0.1:0' })).rejects.toMatchObject(UNKNOWN)
  await expect(createClient(GIVEN)).rejects.toMatchObject(UNKNOWN)
})

it('a test network, its nodes and its clients refuse the option defaults as unknown', async () => {
  expect(() => createTestNetwork(GIVEN)).toThrow(expect.objectContaining(UNKNOWN))
  await using net = createTestNetwork()
  await expect(net.node(GIVEN)).rejects.toMatchObject(UNKNOWN)
  await expect(net.client(GIVEN)).rejects.toMatchObject(UNKNOWN)
})
