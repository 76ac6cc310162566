/** The forms in which people write seeds, seed lists, advertised addresses and zones, and the mistakes that they make. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { formatHostPort } from '../../../../src/base/address.ts'
import { resolveSettings } from '../../../../src/cli/settings.ts'
import { resolveAdvertise } from '../../../../src/membership/index.ts'
import { checkSeeds, parseSeed } from '../../../../src/membership/seeds/seed.ts'
import { hostsOfSeeds, SeedLookup } from '../../../../src/membership/seeds/seed-lookup.ts'
import type { NodeOptions } from '../../../../src/node/options/options.ts'
import { type ResolvedOptions, resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import { TestResolver } from '../../../support/network/test-resolver.ts'

const PORT = 7_946
const UNEXPANDED = [
  `\${NAME}`,
  `\${NAME:-a b}`,
  '$(NAME)',
  '$NAME',
  '%NAME%',
  '{{ .Values.name }}',
  '#{NAME}',
  '<host>',
  '<no value>',
]
const UNSET = ['undefined', 'null', '[object Object]']

function resolved(env: Record<string, string>, options: NodeOptions = {}): ResolvedOptions {
  return resolveOptions({ cluster: 'shop', ...options }, { env, hostname: 'host', random: () => 0 })
}

function invalidOption(...words: readonly string[]): unknown {
  return expect.toSatisfy(
    ({ code, message }) => code === 'INVALID_OPTION' && words.every((each) => message.includes(each)),
  )
}

describe('a seed', () => {
  const resolver = new TestResolver()
    .host('pods', '10.0.0.1', '10.0.0.2')
    .srv('_gossip._tcp.shop', ['pods', 9], ['', 9])

  it.each([
    ['dns+pods:1', 1],
    ['DNS+pods:1', 1],
    ['dns+pods', PORT],
    ['dns:///pods:1', 1],
    ['dns://pods:1/', 1],
    ['tcp://pods:1', 1],
    ['dnssrv+_gossip._tcp.shop', 9],
    ['dnssrvnoa+_gossip._tcp.shop', 9],
    ['dnssrv+_gossip._tcp.shop:1', 1],
    ['dnssrvnoa+_gossip._tcp.shop:1', 1],
  ])('written as %s resolves to all hosts, with port %i', async (seed, port) => {
    const lookup = new SeedLookup({
      resolver,
      random: () => 0,
      defaultPort: PORT,
      isOwn: () => false,
      reaches: () => true,
    })
    const { targets } = await lookup.find([seed])
    expect(targets.map(({ address }) => formatHostPort(address)).sort()).toEqual([
      `10.0.0.1:${port}`,
      `10.0.0.2:${port}`,
    ])
  })

  it.each([
    'shop_api_1',
    'Shop.Example.',
    'bücher.example',
    '3com',
    '127.1',
    '0x7f.1',
    '0300.0.2.1',
    'dns',
    'none',
    'undefined.example',
    'ip-10-0-0-1',
    '10.0.0.1.example',
  ])('may have the unusual but resolvable host %s', (host) => {
    expect(parseSeed(`${host}:1`, PORT)).toEqual({ kind: 'address', to: { host, port: 1 } })
  })

  it.each([
    ...UNEXPANDED.flatMap((text) => [text, `dns://${text}:1`, `a:${text}`, `k8s://app=${text}`]).map((text) => [
      text,
      'not replaced',
    ]),
    ...[...UNSET, 'undefined:7946', 'srv://undefined'].map((text) => [text, 'not set']),
    ['gossip..svc:1', 'variable is empty'],
    ['.shop.svc', 'variable is empty'],
    ['"a"', 'contains "\\""'],
    ['“a”', 'typographic dash or quote'],
    ['a\u200b', 'invisible character'],
    ['a:1\u2060', 'invisible character'],
    ['a,b', 'contains ","'],
    ['provider=aws', 'contains "="'],
    ['dnssrvv+a', 'contains "+"'],
    ['10.0.0.256', 'not a valid IPv4'],
    ['10.0.0.5.7946', 'not a valid IPv4'],
    ['k8s://', 'no valid label selector'],
    ['k8s://app=a?ns=b', "parameter 'ns'"],
    ['k8s://app=a?namespace=', 'invalid namespace'],
    ['k8s://app=a?namespace=../nodes', 'invalid namespace'],
    ['k8s://app=a:70000', 'port from 1 to 65535'],
  ])('written as %s is rejected with the cause and the accepted forms', (text = '', cause = '') => {
    expect(() => checkSeeds([text], PORT)).toThrow(invalidOption(`'${text}'`, cause, 'dnssrv+name'))
  })

  it('for Kubernetes has a selector, and optionally a port and a namespace', () => {
    expect(parseSeed('k8s://app.kubernetes.io/name=shop,tier in (a, b),!canary:80?namespace=prod', PORT)).toEqual({
      kind: 'kubernetes',
      port: 80,
      query: {
        selector: 'app.kubernetes.io/name=shop,tier in (a, b),!canary',
        namespace: 'prod',
        serviceAccountPath: '/var/run/secrets/kubernetes.io/serviceaccount',
      },
    })
  })
})

describe('a seed list', () => {
  /** Returns the list as a node reads it, after checking that the CLI reads it in the same way. */
  function read(text: string): readonly unknown[] {
    const { seeds } = resolved({ SHOAL_SEEDS: text })
    expect(resolveSettings({}, { SHOAL_SEEDS: text }).seeds).toEqual(seeds)
    expect(resolveSettings({ seed: [text] }, {}).seeds).toEqual(seeds)
    return seeds as string[]
  }

  it.each([
    '[fd00::1]:1;dns+b:2;',
    '["[fd00::1]:1", "dns+b:2"]',
    '// seeds\r\n[\r\n  "[fd00::1]:1",\r\n  "dns+b:2"\r\n]\r\n',
    `'["[fd00::1]:1","dns+b:2"]'`,
    '[[fd00::1]:1 dns+b:2]',
    '---\n# seeds\r\n- "[fd00::1]:1" # the first\r\n#- c:3\r\n- dns+b:2\r\n',
    '\ufeff[fd00::1]:1,\u00a0dns+b:2',
    '[fd00::1]:1\t，dns+b:2',
  ])('written as %j has the same two seeds', (text) => {
    expect(read(text)).toEqual(['[fd00::1]:1', 'dns+b:2'])
  })

  it.each([
    ['[fd00::1]', ['[fd00::1]']],
    ['[fd00::1]:1,[fd00::2]', ['[fd00::1]:1', '[fd00::2]']],
    ['[db:7946]', ['db:7946']],
    ['k8s://app=a,tier!=b,canary', ['k8s://app=a,tier!=b,canary']],
    [
      'a:1, k8s://app = a, tier in (b, c):80?namespace=d, e',
      ['a:1', 'k8s://app = a, tier in (b, c):80?namespace=d', 'e'],
    ],
    ['k8s://app=a,b:1', ['k8s://app=a', 'b:1']],
    ['k8s://app=a,10.0.0.1', ['k8s://app=a', '10.0.0.1']],
    ['k8s://app=a,k8s://app=b,dnssrv+c', ['k8s://app=a', 'k8s://app=b', 'dnssrv+c']],
    ['k8s://app=a;b', ['k8s://app=a', 'b']],
  ])('written as %s is split into %j', (text, seeds) => {
    expect(read(text)).toEqual(seeds)
  })

  it.each([...UNEXPANDED, ...UNSET, '#a:1,b:2'])('that consists of %s is rejected by its full text', (text) => {
    expect(() => checkSeeds(read(text) as string[], PORT)).toThrow(invalidOption(`'${text}'`))
  })
})

it.each([...UNEXPANDED, ...UNSET, 'undefined:7946', '"10.0.0.1', '10.0.0.256', 'dns+a'])(
  'the advertised address %s is rejected with the accepted forms',
  async (text) => {
    await expect(resolveAdvertise(text, { host: '127.0.0.1', port: 1 })).rejects.toEqual(
      invalidOption(`advertise '${text}'`, 'host, host:port or [v6]:port'),
    )
  },
)

it.each([...UNEXPANDED, ...UNSET, 'eu-$AZ', '"eu-1', 'eu-1"'])('the zone %s is rejected with an example', (zone) => {
  expect(() => resolved({}, { zone })).toThrow(invalidOption('zone', 'eu-west-1a'))
  expect(() => resolved({ SHOAL_ZONE: zone })).toThrow(invalidOption('eu-west-1a'))
})

it.each(['eu-west-1a', 'Rack 4 (north)', "O'Hare", 'projects/1/zones/b', 'Zürich', '1', 'US$East', '50%'])(
  'the zone %s is accepted',
  (zone) => {
    expect(resolved({}, { zone }).zone).toBe(zone)
  },
)

it('does not list pods to find the address of this node, even for a seed with a port range', async () => {
  const find = vi.spyOn(SeedLookup.prototype, 'find')
  onTestFinished(() => find.mockRestore())
  expect(await hostsOfSeeds({ seeds: ['k8s://app=shop:7946-7949', '10.0.0.1:7946'] })).toEqual(['10.0.0.1'])
  expect(find).toHaveBeenCalledWith(['10.0.0.1:7946'])
})
