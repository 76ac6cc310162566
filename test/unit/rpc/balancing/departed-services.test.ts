import { expect, it } from 'vitest'
import { HealthTable } from '../../../../src/rpc/balancing/health-table.ts'
import { candidate } from '../../../support/rpc/rpc-fakes.ts'

it('the health table forgets services that are gone, and keeps the records of a running service', () => {
  const table = new HealthTable({ isListed: (service) => service === 'orders' })
  const recordOf = (service: string) => table.of(service, 'get').targetOf(candidate('a'), 0)
  const [running, gone] = [recordOf('orders'), recordOf('room')]
  for (let i = 0; i < 100; i++) recordOf(`room-${i}`)
  expect(recordOf('room')).not.toBe(gone)
  for (let i = 100; i < 5_000; i++) recordOf(`room-${i}`)
  expect(recordOf('orders')).toBe(running)
})
