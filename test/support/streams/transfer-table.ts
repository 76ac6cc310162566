/** Lists the ways to send a stream: every combination of source, observer, route, reader, size and scenario. */
import { RpcError } from '../../../src/index.ts'
import { type Items, OBSERVERS, type Observer, SOURCES, type Source } from './sources.ts'

export interface Scenario {
  readonly name: string
  /** A call that succeeds must always deliver the whole content. */
  readonly outcome: 'arrives whole' | 'arrives whole or fails' | 'fails'
  /** Runs instead of the handler in the first attempt. */
  readonly firstAttempt?: (upload?: Items) => Promise<never>
  /** Who makes the second attempt. shoal fails over, and the application passes the same stream to a new call. */
  readonly retriedBy?: 'shoal' | 'application'
}

export interface Row {
  readonly scenario: Scenario
  readonly source: Source
  readonly observer: Observer
  readonly direction: 'upload' | 'download'
  /** When the handler of a download returns its stream. */
  readonly returned: 'after an await' | 'at once' | 'at once by an async function'
  readonly route: 'direct' | 'relayed'
  readonly location: 'local' | 'remote'
  readonly reader: 'prompt' | 'late'
  readonly size: 'small' | 'large'
}

const refuse = (): Promise<never> => Promise.reject(new RpcError('UNAVAILABLE', 'not ready', { executed: 'no' }))
const fail = (): Promise<never> => Promise.reject(new Error('the handler failed'))

async function failAfterOneItem(upload?: Items): Promise<never> {
  await upload?.[Symbol.asyncIterator]().next()
  return fail()
}

const RETRIED = { outcome: 'arrives whole or fails', retriedBy: 'application' } as const

export const SCENARIOS: readonly Scenario[] = [
  { name: 'nothing goes wrong', outcome: 'arrives whole' },
  { name: 'the first instance refuses the call', outcome: 'arrives whole', firstAttempt: refuse, retriedBy: 'shoal' },
  { name: 'the application retries a refused call', firstAttempt: refuse, ...RETRIED },
  { name: 'the application retries a call that failed before reading', firstAttempt: fail, ...RETRIED },
  { name: 'the application retries a call that failed while reading', firstAttempt: failAfterOneItem, ...RETRIED },
  { name: 'the source breaks halfway', outcome: 'fails' },
]

export const ROWS: readonly Row[] = combinations<Row>({
  scenario: SCENARIOS,
  source: SOURCES,
  observer: OBSERVERS,
  direction: ['upload', 'download'],
  returned: ['after an await', 'at once', 'at once by an async function'],
  route: ['direct', 'relayed'],
  location: ['local', 'remote'],
  reader: ['prompt', 'late'],
  size: ['small', 'large'],
})
  .filter(({ source, observer }) => source.isObservable || observer.attach === undefined)
  .filter((row) => row.returned === 'after an await' || (row.direction === 'download' && row.source.isInMemory))
  // To save time, these sources take only the direct route, and their large content goes only to another node.
  .filter(({ source, route, location, size }) => {
    const isSpecial = source.isInMemory || source.isForeign || source.isFormFile
    return !isSpecial || (route === 'direct' && (size === 'small' || location === 'remote'))
  })
  // A repeated download gets a new stream from its handler.
  .filter(({ direction, scenario }) => direction === 'upload' || scenario.retriedBy !== 'application')

/** A refused call has not read its stream, so a retry may fail only if the stream has flowed in the meantime. */
export function mayFail({ scenario, source, observer, size }: Row): boolean {
  if (scenario.outcome === 'arrives whole') return false
  if (scenario.firstAttempt !== refuse) return true
  const flows = source.flowsUnobserved === true || observer.attach !== undefined
  // shoal keeps up to 1 MiB for the next call, but keeps nothing of a socket that has closed.
  return flows && (size === 'large' || source.isSocket === true)
}

/** A large stream that shoal cannot pause overflows the buffer if its reader falls behind. */
export function mayOverflow({ source, observer, size }: Row): boolean {
  return source.isForeign === true && observer.isPipe === true && size === 'large'
}

export function describeRow({ size, location, route, direction, returned, source, observer, reader }: Row): string {
  const what = direction === 'download' ? `${source.name} that is returned ${returned}` : source.name
  return `${size} ${location} ${route} ${direction} of ${what}, with ${observer.name} and a ${reader} reader`
}

function combinations<T>(columns: { readonly [Key in keyof T]: readonly T[Key][] }): T[] {
  let rows: object[] = [{}]
  for (const [key, values] of Object.entries<readonly unknown[]>(columns))
    rows = rows.flatMap((row) => values.map((value) => ({ ...row, [key]: value })))
  return rows as T[]
}
