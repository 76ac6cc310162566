/** Expanding a short name with the search domains of resolv.conf. */
import { expect, it } from 'vitest'
import { searchedNames } from '../../../../src/membership/seeds/resolver.ts'

const POD = 'nameserver 10.96.0.10\nsearch shop.svc.cluster.local svc.cluster.local\noptions timeout:2 ndots:5\n'

it.each([
  ['_gossip._udp.api', POD, ['shop.svc.cluster.local', 'svc.cluster.local', '']],
  ['_gossip._udp.api', 'search example.org\n', ['', 'example.org']],
  ['api', 'domain example.org', ['example.org', '']],
  ['_gossip._udp.api.', POD, ['']],
  ['_gossip._udp.api', '', ['']],
])('expands %s in the same order as the OS resolver', (name, file, domains) => {
  expect(searchedNames(name, file)).toEqual(domains.map((domain) => (domain === '' ? name : `${name}.${domain}`)))
})
