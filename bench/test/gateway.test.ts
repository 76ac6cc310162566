/** The options and targets of the `gateway` suite. */
import { expect, it } from 'vitest'
import { FASTIFY_ROWS, parseGatewayRows } from '../lib/gateway-rows.ts'
import { missedTargets } from '../suites/gateway.ts'

it('--requests selects rows by name, and refuses an unknown name', () => {
  expect(parseGatewayRows(undefined)).toEqual(['dates', 'stream', 'post', 'get', 'upload', 'remote'])
  expect(parseGatewayRows('GET, upload')).toEqual(['get', 'upload'])
  expect(() => parseGatewayRows('get,put')).toThrow(/--requests 'put' must be one of dates, /)
})

it('a row misses its target only if its median ratio is above the target', () => {
  const ratios = new Map(FASTIFY_ROWS.map((row) => [row, [0.5, 1.3, 9]]))
  expect(missedTargets(ratios)).toEqual([
    'A streamed response with 3 items: the ratio to Fastify is 1.30 (target: at most 1)',
    'A multipart upload of 8 MiB: the ratio to Fastify is 1.30 (target: at most 1.1)',
  ])
})
