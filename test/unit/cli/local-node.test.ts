/** Which addresses `--local` considers. These functions open no socket. */
import { expect, it } from 'vitest'
import { listensAt, localBind, matchesName } from '../../../src/cli/local-node.ts'

it.each([
  ['127.0.0.1:7946', undefined, true],
  ['192.0.2.1:7946', undefined, false],
  ['192.0.2.1:7946', '0.0.0.0:7946', false],
  ['127.0.0.1:7946', '0.0.0.0', true],
  ['127.0.0.1:7947', '[::]:7946', false],
  ['127.0.0.1:7947', '0.0.0.0:0', true],
  ['127.0.0.2:7946', '127.0.0.1:7946', false],
  ['127.0.0.1:7961', '127.0.0.1:7946-7961', true],
  ['127.0.0.1:7962', '127.0.0.1:7946-7961', false],
])('a member at %s with SHOAL_BIND %s is a candidate: %s', async (address, bind, isCandidate) => {
  expect(listensAt({ address }, bind === undefined ? undefined : await localBind(bind))).toBe(isCandidate)
})

it.each([
  ['192.0.2.1:7946', 'is not an address of this machine'],
  ['127.0.0.1:port', "SHOAL_BIND '127.0.0.1:port'"],
])('SHOAL_BIND %s is a usage error', async (bind, message) => {
  await expect(localBind(bind)).rejects.toMatchObject({ exitCode: 2, message: expect.stringContaining(message) })
})

it.each([
  ['users', undefined, true],
  ['users-k3x9a1', 4242, true],
  ['users-k3x9a1', undefined, false],
  ['orders-k3x9a1', 4242, false],
])('a member named %s with --pid %s matches SHOAL_NAME=users: %s', (node, pid, isMatch) => {
  expect(matchesName(node, 'users', pid)).toBe(isMatch)
})
