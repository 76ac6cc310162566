/** The service that clients and the member call, and each style of call. */
import {
  type Client,
  defineService,
  isRpcError,
  method,
  type Registration,
  type ShoalNode,
  type StubOptions,
  stream,
} from '../../../src/index.ts'
import type { Answer } from '../../soak/journal.ts'
import type { PairStyle } from './app-counters.ts'
import { type AppOperation, itemsOf } from './app-history.ts'
import type { OracleCall, Request, Version } from './app-oracle-history.ts'

const METHODS = {
  write: method<[id: string], string[]>(),
  read: method<[id: string], string[]>({ idempotent: true }),
  download: stream<[id: string], string>(),
  upload: method<[id: string, items: AsyncIterable<string>], string[]>(),
}
const NEW_METHODS = { ...METHODS, added: METHODS.write }
const OldStore = defineService('store', { version: '1.0.0' }, METHODS)
const NewStore = defineService('store', { version: '1.1.0' }, NEW_METHODS)
const CompatibleStore = defineService('store', { version: '1.1.0', versions: 'compatible' }, NEW_METHODS)

const KINDS: Partial<Record<PairStyle, AppOperation['kind']>> = {
  idempotent: 'idempotent call',
  all: 'idempotent call',
  'server stream': 'server stream',
  'client stream': 'client stream',
}

export function kindOf(style: PairStyle): AppOperation['kind'] {
  return KINDS[style] ?? 'call'
}

/** `execute` records that the call runs, and does its work. */
export function provideStore(
  node: ShoalNode,
  version: Version,
  meta: Record<string, string>,
  execute: (id: string) => Promise<void>,
): Promise<Registration> {
  const write = (id: string): Promise<string[]> => execute(id).then(() => itemsOf(id))
  const handlers = {
    write,
    read: write,
    async *download(id: string) {
      yield* await write(id)
    },
    async upload(id: string, items: AsyncIterable<string>) {
      await execute(id)
      const received: string[] = []
      for await (const item of items) received.push(item)
      return received
    },
  }
  if (version === '1.0.0') return node.provide(OldStore, handlers, { meta })
  return node.provide(NewStore, { ...handlers, added: write }, { meta })
}

/** Makes the call and returns its answer. With `onlyNode`, a member calls the one node that `via` reaches. */
export function send(stub: Client['stub'], request: Request, call: OracleCall, onlyNode?: string): Promise<Answer> {
  return invoke(stub, request, call, onlyNode).catch((error: unknown) => {
    call.error = `${error}`
    if (!isRpcError(error)) return { outcome: 'wrong', code: call.error }
    for (const { node } of [error, ...error.attempts]) if (node !== undefined) call.failedAt.push(node)
    return { outcome: error.executed, code: error.code }
  })
}

async function invoke(stub: Client['stub'], request: Request, call: OracleCall, onlyNode?: string): Promise<Answer> {
  const { style, timeout, retries, key, version } = request
  const { id } = call
  const where: StubOptions['where'] = ({ node, meta }) =>
    (onlyNode === undefined || node === onlyNode) && (style !== 'where' || meta['role'] === 'primary')
  const selection = { key, version, where: style === 'where' || onlyNode !== undefined ? where : undefined }
  if (style === 'all') {
    for (const result of await stub(OldStore, { ...selection, timeout, all: true }).write(id)) {
      ;(result.ok ? call.reached : call.failedAt).push(result.node)
      if (!result.ok) call.error = `${result.error}`
    }
    return { outcome: 'accepted' }
  }
  if (style === 'one-way') {
    await stub(OldStore, { ...selection, retries, oneWay: true }).write(id)
    return { outcome: 'accepted' }
  }
  const options = { ...selection, timeout, retries }
  const store = stub(OldStore, options)
  const items: string[] = []
  call.items = items
  if (style === 'server stream') for await (const item of store.download(id)) items.push(item)
  else if (style === 'client stream') items.push(...(await store.upload(id, streamOf(id))))
  else if (style === 'idempotent') items.push(...(await store.read(id)))
  else if (style === 'new method') items.push(...(await stub(NewStore, options).added(id)))
  else if (style === 'compatible version') items.push(...(await stub(CompatibleStore, options).write(id)))
  else items.push(...(await store.write(id)))
  return { outcome: 'ok' }
}

async function* streamOf(id: string): AsyncGenerator<string> {
  yield* itemsOf(id)
}
