import { expect, it } from 'vitest'
import type { RemoteFailure } from '../../../../src/base/errors.ts'
import { schemaFaults } from '../../../../src/base/schemas/schema-faults.ts'
import { PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import {
  refusalFromPayload,
  refusalToPayload,
  remoteFailureFromPayload,
} from '../../../../src/rpc/codec/remote-payload.ts'

it('normalizes and truncates the issues from schema libraries and other nodes', () => {
  const many = Array.from({ length: 1_000 }, () => ({ message: 'x'.repeat(1_000), path: Array(1_000).fill('k') }))
  const faults = schemaFaults([null, 5, { message: 1, path: [{ key: 'a' }, 2, Symbol('s'), {}] }, ...many])
  expect(faults[0]).toEqual({ path: ['a', 2, 'Symbol(s)', 'undefined'], message: '1' })
  expect(faults.length).toBeLessThanOrEqual(100)
  expect(JSON.stringify(faults).length).toBeLessThan(50_000)
  expect(schemaFaults('none')).toEqual([])
})

it("encodes the issues of a refusal so that they are not read as a handler's error", () => {
  const codec = new PlainCodec()
  const data = { issues: [{ path: ['email'], message: 'invalid' }] }
  const payload = Uint8Array.from(refusalToPayload(codec, data, 1_000))
  const before: RemoteFailure | undefined = remoteFailureFromPayload(codec, payload)
  expect(before).toBeUndefined()
  expect(refusalFromPayload(codec, payload)).toEqual(data)
})
