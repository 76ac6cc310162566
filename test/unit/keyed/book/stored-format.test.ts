/**
 * The rows of `updateOnce` and `emit` as 3.0.0 has written them. Every later release must open them whole, so never edit
 * `ROWS`. If the format gains something, add further rows.
 */
import { deserialize, serialize } from 'node:v8'
import { beforeEach, describe, expect, it } from 'vitest'
import { currentCall } from '../../../../src/index.ts'
import type { SavedRow } from '../../../../src/keyed/index.ts'
import { CHANGED, DAY_MS, EMPTY, type Server, tooLow, WalletScene } from '../../../support/add-ons/wallet-scene.ts'

const WRITTEN_AT = Date.UTC(2030, 0, 1, 0, 0, 0, 500)
const LONG_KEY = '€'.repeat(300)
const INPUT = {
  to: 'é😀',
  amounts: [1.5, null, Number.NaN, 2n ** 70n],
  at: new Date(5),
  tags: new Map([['a', new Set([true])]]),
  bytes: [Buffer.of(1), Uint8Array.of(2)],
}
/** The objects have one shape, for which the codec would use records on a connection. */
const VALUE = [
  { total: 2n ** 70n, at: new Date(5) },
  { total: new Map([[1, Buffer.of(7)]]), at: undefined },
  { total: -0, at: 'é😀' },
]

const ROWS: Readonly<Record<string, SavedRow>> = {
  pending: {
    json: '{"$shoal":{"events":[{"id":"node-1-m5d4ruo0-1","name":"wallets.changed","groups":["mailer"],"at":1893456000500,"data":"k4KldG90YWzHCgIAQAAAAAAAAAAAomF01/8BMS0AAAAAAIKldG90YWzHBQOSAdR/B6JhdNQBAIKldG90YWzUAQGiYXSmw6nwn5iA","headers":{"tenant":"acme"}},{"id":"node-1-m5d4ruo0-2","name":"wallets.changed","groups":["mailer"],"at":1893456000500,"data":"pnNlY29uZA=="}],"operations":[]},"balance":6}',
    version: 1,
    shape: 10000,
    dueAt: 1893456000500,
    alarms: '{"shoal:events:mailer":1893456000500}',
  },
  marked: {
    json: '{"$shoal":{"events":[],"operations":[["",9999999999,"pverwTTu4fSG",""],["6w8fJFzaj20zP7SZ",9999999999,"GWeKTJU1k1CH.9zof8hOmrDQeCc","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]},"balance":32}',
    version: 6,
    shape: 10000,
    dueAt: null,
    alarms: null,
  },
  'marked$shoal:8Go2-VfmoA7zDC-1': {
    json: '{"$shoal":{"events":[],"operations":[["8Go2-VfmoA7zDC-1",9999999999,"_aYQBAULk1CH.y3lfGv1nppyHWU","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: null,
    alarms: null,
  },
  'marked$shoal:1adgbHX4b1BG5cgx': {
    json: '{"$shoal":{"events":[],"operations":[["1adgbHX4b1BG5cgx",9999999999,"vYMZhr-Sk1CH.3sPhBIU5HbfH-8","k4GnbWlzc2luZwWnVE9PX0xPV6Z0b3AgdXA=",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: null,
    alarms: null,
  },
  'marked$shoal:yjSWvFksx6NGOv3t': {
    json: '{"$shoal":{"events":[],"operations":[["yjSWvFksx6NGOv3t",1893542401,"N37srZoek1CH.YXW0oatLzPPuz5","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: 101893542401000,
    alarms: '{"shoal:forget":1893542401000}',
  },
  [LONG_KEY]: {
    json: '{"$shoal":{"events":[],"operations":[["",9999999999,"pverwTTu4fSG",""]]},"balance":31}',
    version: 5,
    shape: 10000,
    dueAt: null,
    alarms: null,
  },
  [`${'€'.repeat(256)}8L-vsUCjg7yjJntPPRKmHm$shoal:8Go2-VfmoA7zDC-1`]: {
    json: '{"$shoal":{"events":[],"operations":[["8Go2-VfmoA7zDC-1",9999999999,"_aYQBAULk1CH.y3lfGv1nppyHWU","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: null,
    alarms: null,
  },
  [`${'€'.repeat(256)}8L-vsUCjg7yjJntPPRKmHm$shoal:1adgbHX4b1BG5cgx`]: {
    json: '{"$shoal":{"events":[],"operations":[["1adgbHX4b1BG5cgx",9999999999,"vYMZhr-Sk1CH.3sPhBIU5HbfH-8","k4GnbWlzc2luZwWnVE9PX0xPV6Z0b3AgdXA=",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: null,
    alarms: null,
  },
  [`${'€'.repeat(256)}8L-vsUCjg7yjJntPPRKmHm$shoal:yjSWvFksx6NGOv3t`]: {
    json: '{"$shoal":{"events":[],"operations":[["yjSWvFksx6NGOv3t",1893542401,"N37srZoek1CH.YXW0oatLzPPuz5","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]}}',
    version: 1,
    shape: 19999,
    dueAt: 101893542401000,
    alarms: '{"shoal:forget":1893542401000}',
  },
  deleted: {
    json: '{"$shoal":{"events":[],"operations":[["8Go2-VfmoA7zDC-1",9999999999,"_aYQBAULk1CH.y3lfGv1nppyHWU","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]]}}',
    version: 2,
    shape: 19999,
    dueAt: null,
    alarms: null,
  },
  list: {
    json: '{"$shoal":{"events":[],"operations":[["yjSWvFksx6NGOv3t",1893542401,"N37srZoek1CH.YXW0oatLzPPuz5","kZOCpXRvdGFsxwoCAEAAAAAAAAAAAKJhdNf/ATEtAAAAAACCpXRvdGFsxwUDkgHUfweiYXTUAQCCpXRvdGFs1AEBomF0psOp8J+YgA==",1893456000]],"state":[1]}}',
    version: 2,
    shape: 10000,
    dueAt: 101893542401000,
    alarms: '{"shoal:forget":1893542401000}',
  },
}

let scene: WalletScene
let net: WalletScene['net']
beforeEach(() => {
  scene = new WalletScene()
  net = scene.net
})

function setClock({ node }: Server, time: number): void {
  net.skipWallTime(time + 0.5 - node.clock.wallTime())
}

function pay(server: Server, key: string, id: string, rememberFor?: number): Promise<unknown> {
  const change = ({ balance } = EMPTY) => {
    if (id === 'rejected') throw tooLow({ missing: 5 }, 'top up')
    return { state: { balance: balance + 1 }, result: VALUE }
  }
  return server
    .inMethod('pay', () => server.wallets.updateOnce(key, { id, input: INPUT, rememberFor }, change))
    .catch(({ remote }) => [remote.code, remote.message, remote.data])
}

/** Does what has produced `ROWS`. */
async function writeRows(server: Server): Promise<void> {
  const { wallets } = server
  setClock(server, WRITTEN_AT)
  await net.run(
    wallets.update('pending', () => {
      wallets.emit(CHANGED, VALUE, { headers: { tenant: 'acme' } })
      wallets.emit(CHANGED, 'second')
      return { balance: 6 }
    }),
  )
  for (const key of ['marked', LONG_KEY]) {
    await pay(server, key, 'paid')
    await pay(server, key, 'rejected')
    await pay(server, key, 'expiring', DAY_MS)
    await scene.addMany(server, key, 'filler', 29)
  }
  await pay(server, 'marked', 'latest')
  await pay(server, 'deleted', 'paid')
  await net.run(wallets.delete('deleted'))
  await pay(server, 'list', 'expiring', DAY_MS)
  await net.run(wallets.update('list', () => [1] as never))
}

const CODECS = {
  'the default codec': 'plain',
  'the codec msgpack': 'msgpack',
  'a custom codec': { name: 'v8', encode: (value: unknown) => serialize(value), decode: deserialize },
} as const

describe.each(Object.entries(CODECS))('with %s', (_name, codec) => {
  const start = (): Promise<Server> => scene.start({}, { rpc: { codec } })

  async function open(): Promise<Server> {
    for (const [key, row] of Object.entries(ROWS)) scene.write(key, row)
    const server = await start()
    setClock(server, WRITTEN_AT + 1_000)
    return server
  }

  it('a node writes the pinned rows, apart from the IDs of events', async () => {
    await writeRows(await start())
    const withoutIds = (row?: SavedRow) => ({ ...row, json: row?.json?.replaceAll(/"id":"[^"]+"/g, '"id":""') })
    for (const [key, row] of Object.entries(ROWS)) expect(withoutIds(scene.rows.get(key))).toEqual(withoutIds(row))
  })

  it('the pending events are delivered in order, with their IDs, data and headers', async () => {
    const { node } = await open()
    const seen: unknown[] = []
    const handler = (data: unknown, _event: string, { id }: { id: string }) =>
      void seen.push([id, data, currentCall()?.headers['tenant']])
    await net.run(node.subscribe('wallets.changed', handler, { group: 'mailer' }))
    await net.advance(5_000)
    expect(seen).toEqual([
      ['node-1-m5d4ruo0-1', VALUE, 'acme'],
      ['node-1-m5d4ruo0-2', 'second', undefined],
    ])
    expect(scene.rows.get('pending')).toMatchObject({ json: '{"balance":6}', shape: 0, dueAt: null, alarms: null })
  })

  it('each remembered ID gets its first outcome, and is not applied again', async () => {
    const server = await open()
    for (const key of ['marked', LONG_KEY]) {
      expect([await pay(server, key, 'paid'), await pay(server, key, 'expiring')]).toEqual([VALUE, VALUE])
      expect(await pay(server, key, 'rejected')).toEqual(['TOO_LOW', 'top up', { missing: 5 }])
      expect(await scene.outcome(server.add(key, 'paid'))).toBe('ID_REUSED')
    }
    for (const [key, id] of Object.entries({ marked: 'latest', deleted: 'paid', list: 'expiring' }))
      expect(await pay(server, key, id)).toEqual(VALUE)
    expect(Object.fromEntries(scene.rows)).toEqual(ROWS)
  })

  it('the states are read without their bookkeeping', async () => {
    const { wallets } = await open()
    const states = await net.run(Promise.all(['pending', 'marked', 'deleted', 'list'].map((key) => wallets.get(key))))
    expect(states).toEqual([{ balance: 6 }, { balance: 32 }, undefined, [1]])
  })

  it('only the operations with rememberFor are forgotten when their time is over', async () => {
    await open()
    net.skipWallTime(DAY_MS)
    await net.advance(31_000)
    const changed = [...scene.rows].filter(([key, { json }]) => json !== ROWS[key]?.json)
    expect(changed.map(([, { json }]) => json).sort()).toEqual(['[1]', null, null])
  })
})

it('a row opens after a jsonb column has reordered its fields and added spaces', async () => {
  const { $shoal, balance } = JSON.parse(ROWS['marked']?.json ?? '')
  scene.write('marked', { ...ROWS['marked'], json: JSON.stringify({ balance, $shoal }, null, 1) })
  const server = await scene.start()
  expect([await pay(server, 'marked', 'latest'), await net.run(server.add('marked', 'new'))]).toEqual([VALUE, 33])
})

it.each([[null], [0], ['text'], [{}], [{ $shoal: 1 }], [{ state: 1, nested: { $shoal: { events: [] } } }]])(
  'the state %j is kept beside its operations',
  async (state) => {
    const { wallets } = await scene.start()
    await net.run(wallets.updateOnce('ann', { id: 'a', input: 1 }, () => ({ state: state as never, result: 1 })))
    expect(JSON.parse(scene.rows.get('ann')?.json ?? '').$shoal.state).toEqual(state)
    expect(await net.run((await scene.start()).wallets.get('ann'))).toEqual(state)
  },
)
