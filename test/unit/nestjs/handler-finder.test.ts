/** The limit on the stopped services that a Nest client remembers. */
import { expect, it } from 'vitest'
import type { Instance, ShoalNode } from '../../../src/index.ts'
import { HandlerFinder, STOPPED_SERVICES_MAX } from '../../../src/nestjs/handler-finder.ts'

const emptyCluster = { getInstances: () => [] } as unknown as ShoalNode

it('forgets the service that has been stopped longest when too many services have stopped', () => {
  const finder = new HandlerFinder('nest')
  const stop = (service: string) => finder.handleDown({ service, methods: ['get', 'get$'] } as unknown as Instance)
  for (const service of ['orders', 'mails', 'orders']) stop(service)
  for (let n = 1; n < STOPPED_SERVICES_MAX; n++) stop(`job-${n}`)
  const kinds = ['orders.get', 'mails.get'].map((route) => finder.find(emptyCluster, route, 'send').kind)
  expect(kinds).toEqual(['nest', 'unknown'])
})
