/** The latest failure of a service, which the dashboard shows. */
import { expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { CallCounter } from '../../../../src/rpc/measuring/call-counters.ts'

it.each([
  ['keeps the end of a database error behind the names of several hops', 600, /deadlock detected$/],
  ['marks a message that it shortens', 5_000, /^x{1000}…$/],
])('%s', (_name, prefixLength, shown) => {
  const counter = new CallCounter('orders', () => 0)
  counter.addRejection(
    new RpcError('REMOTE', `${'x'.repeat(prefixLength)}deadlock detected`, { executed: 'yes' }),
    undefined,
  )
  expect(counter.byCode.get('REMOTE')?.message).toMatch(shown)
})
