/** Reading the options of a node from environment variables, in the forms that tools and people produce. */
import { describe, expect, it } from 'vitest'
import { isShoalError } from '../../../../src/base/errors.ts'
import { listFrom } from '../../../../src/node/options/environment.ts'
import { NODE_VARIABLES, unknownVariables } from '../../../../src/node/options/known-variables.ts'
import type { NodeOptions } from '../../../../src/node/options/options.ts'
import { type ResolvedOptions, resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import { temporaryFile } from '../../../support/temporary-file.ts'

function resolved(env: Record<string, string>, options: NodeOptions = {}): ResolvedOptions {
  return resolveOptions(options, { env: { SHOAL_CLUSTER: 'shop', ...env }, hostname: 'host', random: () => 0 })
}

it.each(['shop', '"shop"', "'shop'", 'shop ', ' "shop"\r\n', '" shop "'])('reads SHOAL_CLUSTER=%j as shop', (text) => {
  expect(resolved({ SHOAL_CLUSTER: text }).cluster).toBe('shop')
})

it.each(['my "big" shop', `"shop'`, '"'])(
  'keeps the quotes in SHOAL_CLUSTER=%j, because they do not enclose the value',
  (text) => {
    expect(resolved({ SHOAL_CLUSTER: text }).cluster).toBe(text)
  },
)

it.each(['', ' ', '""'])('rejects SHOAL_CLUSTER=%j as empty', (text) => {
  const message = 'SHOAL_CLUSTER is empty'
  expect(() => resolved({ SHOAL_CLUSTER: text })).toThrow(
    expect.toSatisfy((error) => isShoalError(error, 'INVALID_OPTION') && error.message.startsWith(message)),
  )
})

it.each([
  'a:1,dns://b:2',
  'a:1, dns://b:2,',
  'a:1\ndns://b:2\n',
  'a:1 dns://b:2',
  '"a:1,dns://b:2"',
  '"a:1", "dns://b:2"',
])('reads the list %j as two items', (text) => {
  const { seeds, keys } = resolved({ SHOAL_SEEDS: text, SHOAL_KEYS: text })
  expect([seeds, keys]).toEqual([
    ['a:1', 'dns://b:2'],
    ['a:1', 'dns://b:2'],
  ])
})

it.each(['127.0.0.1:7000 ', '"127.0.0.1:7000"\n'])('trims quotes and whitespace from the address %j', (text) => {
  const env = { SHOAL_BIND: text, SHOAL_ADVERTISE: text, SHOAL_RPC_ADVERTISE: text }
  const { bind, advertise, rpcAdvertise } = resolved(env)
  expect([bind, advertise, rpcAdvertise]).toEqual(Array(3).fill('127.0.0.1:7000'))
})

const KEY = Buffer.alloc(32, 7).toString('base64')
const OTHER_KEY = Buffer.alloc(32, 250).toString('base64')

/** Returns the message of the INVALID_OPTION error that the variables cause. */
function errorOf(env: Record<string, string>): string {
  try {
    resolved(env)
  } catch (error) {
    if (isShoalError(error, 'INVALID_OPTION')) return error.message
    throw error
  }
  throw new Error('the variables were accepted')
}

describe('the variables of a container', () => {
  const env = {
    SHOAL_NAME: 'users-0',
    SHOAL_RPC_BIND: '"0.0.0.0:7947"',
    SHOAL_HEALTH_BIND: '0.0.0.0:8080\n',
    SHOAL_HEALTH_SERVICES: 'users, orders',
    SHOAL_HEALTH_METRICS: 'True',
    SHOAL_REQUIRE_SEED: '1',
    SHOAL_SEED_INTERVAL: '5m',
    SHOAL_SNAPSHOT: '/data/members',
    SHOAL_PROFILE: 'WAN',
    SHOAL_TAGS: 'role=api, team="red team"',
    SHOAL_ALLOW: '10.0.0.0/8 fd00::/8',
  }

  it('set the options that the code omits', () => {
    expect(resolved(env)).toMatchObject({
      name: 'users-0',
      rpcBind: { host: '0.0.0.0', port: 7947 },
      healthBind: { host: '0.0.0.0', port: 8080 },
      healthServices: ['users', 'orders'],
      servesMetrics: true,
      requireSeed: true,
      seedInterval: 300_000,
      snapshot: '/data/members',
      profile: 'wan',
      tags: { role: 'api', team: 'red team' },
      allow: ['10.0.0.0/8', 'fd00::/8'],
    })
  })

  it('yield to options field by field', () => {
    const options = { name: 'own', requireSeed: false, tags: { role: 'db' }, health: { metrics: false }, keys: [KEY] }
    expect(resolved({ ...env, SHOAL_KEYS_FILE: '/missing' }, options)).toMatchObject({
      ...options,
      healthBind: { port: 8080 },
      servesMetrics: false,
    })
  })

  it('leave SHOAL_TAGS to a program that sets its own tags', () => {
    expect(resolved({ SHOAL_TAGS: '{"role":"db"}' }, { tags: { role: 'db' } }).tags).toEqual({ role: 'db' })
  })

  it.each([
    ['SHOAL_CLUSTER', 'shop'],
    ['SHOAL_ZONE', 'a '],
    ['SHOAL_SEEDS', '10.0.0.1:7946'],
  ])('reject a %s that has swallowed SHOAL_KEYS, without printing the key', (name, value) => {
    const message = errorOf({ [name]: `${value}SHOAL_KEYS=${KEY}` })
    expect(message).toContain(`the value of ${name} contains 'SHOAL_KEYS='`)
    expect(message).not.toContain(KEY)
  })

  it('count as unset if they are empty', () => {
    const { SHOAL_ALLOW: _allow, ...optional } = env
    expect(resolved(Object.fromEntries(Object.keys(optional).map((name) => [name, ' '])))).toEqual(resolved({}))
  })

  it('set rpc.tls from three files', () => {
    const [cert, key, ca] = [temporaryFile('cert'), temporaryFile('key'), temporaryFile('ca')]
    const { rpc } = resolved({ SHOAL_TLS_CERT_FILE: cert, SHOAL_TLS_KEY_FILE: key, SHOAL_TLS_CA_FILE: ca })
    expect(rpc?.tls).toEqual({ cert: 'cert', key: 'key', ca: 'ca' })
    expect(errorOf({ SHOAL_TLS_CERT_FILE: cert, SHOAL_TLS_KEY_FILE: key })).toContain('SHOAL_TLS_CA_FILE is missing')
  })

  it.each([
    ['SHOAL_KEYS', '', 'SHOAL_KEYS is empty'],
    ['SHOAL_KEYS_FILE', '', 'SHOAL_KEYS_FILE is empty'],
    ['SHOAL_ALLOW', '', 'SHOAL_ALLOW is empty'],
    ['SHOAL_TLS_CA_FILE', '', 'SHOAL_TLS_CERT_FILE is missing or empty'],
    ['SHOAL_REQUIRE_SEED', 'maybe', "must be true or false, got 'maybe'"],
    ['SHOAL_HEALTH_METRICS', 'true', 'set it or SHOAL_HEALTH_BIND'],
    ['SHOAL_NAME', '$(POD_NAME)', "SHOAL_NAME '$(POD_NAME)'"],
    ['SHOAL_SEED_INTERVAL', '60', 'such as 60s'],
    ['SHOAL_TAGS', 'role', "got the item 'role'"],
    ['SHOAL_TAGS', 'role=api rack=7', 'such as role=api,rack=7'],
    ['SHOAL_TAGS', '_rpc=1', 'reserved'],
  ])('reject %s=%j', (name, value, message) => {
    expect(errorOf({ [name]: value })).toContain(message)
  })

  it('are exactly the known variables', () => {
    const read = new Set<string | symbol>()
    const spy = new Proxy(
      { SHOAL_CLUSTER: 'shop' },
      { get: (target, name) => read.add(name) && Reflect.get(target, name) },
    )
    resolveOptions({}, { env: spy, hostname: 'host', random: () => 0 })
    expect(read).toEqual(new Set(NODE_VARIABLES))
  })
})

it('adds a suffix to SHOAL_NAME for a node that overrides SHOAL_BIND', () => {
  const env = { SHOAL_NAME: 'users.1', SHOAL_BIND: '127.0.0.1:7946' }
  expect(resolved(env, { bind: '127.0.0.1:7946' }).name).toBe('users.1')
  expect(resolved(env, { bind: '127.0.0.1:0' }).name).toBe('users.1-000000')
})

it('adds a suffix to the name from shoal up in a child process that has another SHOAL_BIND', () => {
  const env = { SHOAL_NAME: 'users.1', SHOAL_BIND: '127.0.0.1:7946', SHOAL_UP_NODE: 'users.1@127.0.0.1:7946' }
  expect(resolved(env).name).toBe('users.1')
  expect(resolved({ ...env, SHOAL_BIND: '127.0.0.1:0' }).name).toBe('users.1-000000')
  expect(resolved({ ...env, SHOAL_BIND: '127.0.0.1:0', SHOAL_NAME: 'own' }).name).toBe('own')
  expect(unknownVariables(env)).toEqual([])
})

it.each(['A,B # both are needed', '["A","B"]', '[A B]', '- A\n# - old\n- B\n', 'A;B'])(
  'reads every list in the form %j, without a warning',
  (form) => {
    const lists = {
      SHOAL_HEALTH_SERVICES: ['users', 'orders'],
      SHOAL_ALLOW: ['fd00::/8', '10.0.0.0/8'],
      SHOAL_KEYS: [Buffer.alloc(32, 255).toString('base64'), OTHER_KEY],
      SHOAL_OPERATOR_TOKENS: ['-'.repeat(16), 'a/+='.repeat(4)],
      SHOAL_OPERATOR_NAMES: ['ops', 'deployer'],
    }
    for (const [name, items] of Object.entries(lists)) {
      const env = { [name]: form.replace(/[AB]/g, (letter) => items['AB'.indexOf(letter)]!) }
      expect([listFrom(env, name), unknownVariables(env)]).toEqual([items, []])
    }
  },
)

it('does not turn encryption off if every key is commented out', () => {
  expect(errorOf({ SHOAL_KEYS: '[]' })).toContain('SHOAL_KEYS is empty')
  expect(resolved({ SHOAL_KEYS: `# ${KEY}` }).keys).toHaveLength(1) // The keyring rejects that item.
})

it.each([
  ['SHOAL_CLUSTER', 'shop # production', { cluster: 'shop # production' }],
  ['SHOAL_TAGS', 'role=api;rack=7', { tags: { role: 'api;rack=7' } }],
  ['SHOAL_TAGS', 'rack=7 # top row', { tags: { rack: '7 # top row' } }],
  ['SHOAL_HEALTH_SERVICES', 'users #orders', { healthServices: ['users', '#orders'] }],
])('keeps all of %s=%j as the value, without a warning', (name, value, options) => {
  expect(resolved({ SHOAL_HEALTH_BIND: '127.0.0.1:0', [name]: value })).toMatchObject(options)
  expect(unknownVariables({ [name]: value })).toEqual([])
})

it.each([
  [{ seed: [] }, /Did you mean 'seeds'\?$/],
  [{ rpc: { TLS: {} } }, /Did you mean 'tls'\?$/],
  [{ helth: {} }, /Did you mean 'health'\?$/],
  [{ database: 1 }, /the names are [\w, ]+$/],
])('suggests a name for the unknown option in %j only if one is similar', (options, message) => {
  expect(() => resolved({}, options as NodeOptions)).toThrow(message)
})

it.each([
  ['a certificate or a PFX file', [0x30, 0x82, 1, 0, 0x30, 0]],
  ['an Ed25519 key', [0x30, 0x2e, 2, 1, 0]],
])('advises converting %s from DER to PEM', (_what, bytes) => {
  const message = errorOf({ SHOAL_TLS_CERT_FILE: temporaryFile(Buffer.from(bytes)) })
  expect(message).toContain('convert DER or PFX to PEM')
  expect(message).not.toContain('permissions')
})

describe('SHOAL_KEYS_FILE', () => {
  const lines = `${KEY}\r\n${OTHER_KEY}\r\n`

  it.each([
    ['a trailing newline', `${KEY}\n${OTHER_KEY}\n`],
    ['commas', `${KEY}, ${OTHER_KEY}`],
    ['comments', `# since May\n${KEY} # primary\n\n${OTHER_KEY}`],
    ['a JSON array', JSON.stringify([KEY, OTHER_KEY], null, 2)],
    ['a byte order mark', `\uFEFF${lines}`],
  ])('reads a file with %s', (_form, content) => {
    expect(resolved({ SHOAL_KEYS_FILE: temporaryFile(content) }).keys).toEqual([KEY, OTHER_KEY])
  })

  it.each([
    ['UTF-16', Buffer.from(`\uFEFF${lines}`, 'utf16le')],
    ['Latin-1', Buffer.from(`# café\n${lines}`, 'latin1')],
  ])('rejects a file in %s, and does not print a key', (_encoding, content) => {
    const message = errorOf({ SHOAL_KEYS_FILE: temporaryFile(content) })
    expect(message).toContain('the file is not UTF-8 text')
    expect(message).not.toContain(KEY.slice(0, 10))
  })

  it('may be set together with SHOAL_KEYS only if one is empty or both hold the same keys', () => {
    const file = temporaryFile(`${KEY}\n`)
    expect(resolved({ SHOAL_KEYS_FILE: file, SHOAL_KEYS: '' }).keys).toEqual([KEY])
    expect(resolved({ SHOAL_KEYS_FILE: '', SHOAL_KEYS: KEY }).keys).toEqual([KEY])
    expect(resolved({ SHOAL_KEYS_FILE: file, SHOAL_KEYS: KEY }).keys).toEqual([KEY])
    expect(errorOf({ SHOAL_KEYS_FILE: file, SHOAL_KEYS: OTHER_KEY })).toContain('hold different keys')
  })

  it('rejects a file that is empty or missing', () => {
    expect(errorOf({ SHOAL_KEYS_FILE: temporaryFile('\n# to do\n') })).toContain('holds no key')
    expect(errorOf({ SHOAL_KEYS_FILE: '/run/none/shoal_keys' })).toContain(
      "'/run/none/shoal_keys' in SHOAL_KEYS_FILE (ENOENT)",
    )
  })

  it.each([KEY, OTHER_KEY, 'ab'.repeat(32)])('does not print a key that is given in place of the path', (key) => {
    const message = errorOf({ SHOAL_KEYS_FILE: key })
    expect(message).toContain('not to its content')
    expect(message).not.toContain(key)
  })
})

describe('an unknown variable', () => {
  it.each([
    ['SHOAL_KEY', 'SHOAL_KEYS'],
    ['SHOAL_KEY_FILE', 'SHOAL_KEYS_FILE'],
    ['SHOAL_SEED', 'SHOAL_SEEDS'],
    ['SHOAL_CLUSTER_NAME', 'SHOAL_CLUSTER'],
    ['SHOAL_NODE_NAME', 'SHOAL_NAME'],
    ['SHOAL_ADVERTIZE', 'SHOAL_ADVERTISE'],
    ['SHOAL_HEADER', 'SHOAL_HEADERS'],
    ['shoal_keys', 'SHOAL_KEYS'],
  ])('%s gets a warning that suggests %s', (name, known) => {
    expect(unknownVariables({ [name]: KEY })).toEqual([
      `the environment variable ${name} is unknown and ignored. Did you mean ${known}?`,
    ])
  })

  it.each(['SHOAL_PORT', 'SHOAL_SECRET'])('%s gets a warning without a misleading suggestion', (name) => {
    expect(unknownVariables({ [name]: KEY })).toEqual([`the environment variable ${name} is unknown and ignored`])
  })

  it('is reported without the text that a parser has added to its name', () => {
    expect(unknownVariables({ [`${KEY}\nSHOAL_KEYS`]: KEY })).toEqual([
      expect.stringMatching(/^SHOAL_KEYS is ignored, because its name has extra characters/),
    ])
  })

  it('is not reported if Kubernetes has set it for a Service, or if the CLI or another program reads it', () => {
    const links = ['SHOAL', 'SHOAL_SEEDS'].flatMap((service) => [
      [`${service}_SERVICE_HOST`, '10.96.0.7'],
      [`${service}_SERVICE_PORT`, '7946'],
      [`${service}_SERVICE_PORT_GOSSIP_UDP`, '7946'],
      [`${service}_PORT`, 'udp://10.96.0.7:7946'],
      [`${service}_PORT_7946_UDP`, 'udp://10.96.0.7:7946'],
      [`${service}_PORT_7946_TCP_ADDR`, '10.96.0.7'],
    ])
    const env = { ...Object.fromEntries(links), SHOAL_NEW_KEY: KEY, MY_SHOAL_KEY: KEY }
    expect(unknownVariables(env)).toEqual([])
    expect(resolved(env)).toEqual(resolved({}))
  })
})

it.each(['users,\\\n  orders', '[\\"users\\"]'])('refuses the list %j, whose items would never match', (list) => {
  expect(() => resolved({ SHOAL_HEALTH_BIND: '127.0.0.1:0', SHOAL_HEALTH_SERVICES: list })).toThrow(
    'remove the backslash',
  )
})
