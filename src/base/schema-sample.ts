/**
 * Every schema library creates an issue for each missing field, so a small input of empty objects can fill the heap.
 * Standard Schema cannot stop early, and valid input can have more values than such an input. A sample of the long
 * arrays is therefore validated first, and only proof of very many issues refuses the input.
 */
import { tryOrUndefined } from './errors.js'
import { isThenable, whenSettled } from './promises.js'
import { runSchema, type Schema } from './run-schema.js'
import { type SchemaFault, schemaFaults } from './schema-faults.js'

/** An input with less memory than this cannot have enough issues to matter. */
export const SAMPLED_ABOVE_BYTES = 65_536
/** A shorter array may be a tuple. */
const LONG_ARRAY = 64
const SAMPLE_ITEMS = 16
const SAMPLED_ABOVE_ITEMS = 10_000
/** The other items cannot make a field required, so this verdict is safe and its limit can be low. */
const MISSING_FIELDS_MAX = 20_000
/** Another issue may be a reference to an item that the sample lacks, so its limit is the heap itself. */
const ISSUE_BYTES = 400

type Faults = readonly SchemaFault[] | undefined

/** The long arrays that a sample has shortened, by their copies. */
type Shortened = Map<unknown, { readonly source: unknown; readonly stride: number }>

interface Finding {
  readonly faults: readonly SchemaFault[]
  /** The arrays of the input that have invalid items. */
  readonly arrays: ReadonlySet<unknown>
}

/**
 * Returns some of the issues if the value has too many to list, and otherwise `undefined`. Never fails.
 *
 * The first sample has only the long arrays, so that the checks of other fields run once for valid input. A schema may
 * fill the items from those fields, so a second sample confirms the finding, and shortens only the suspected arrays.
 */
export function sampledFaults(
  schema: Schema<unknown>,
  value: unknown,
  heapLimitBytes: number,
): Faults | Promise<Faults> {
  if ((tryOrUndefined(() => countItems(value)) ?? 0) < SAMPLED_ABOVE_ITEMS) return undefined
  const examine = (suspects?: Finding['arrays']): unknown => {
    const shortened: Shortened = new Map()
    const sample = tryOrUndefined(() => thin(value, shortened, suspects, suspects !== undefined))
    const result = tryOrUndefined(() => runSchema(schema, sample))
    const judge = (given: unknown): Finding | undefined => findingOf(given, sample, shortened, heapLimitBytes)
    return isThenable(result) ? Promise.resolve(result).then(judge, () => undefined) : judge(result)
  }
  const confirmed = whenSettled(examine(), (first) => first && examine((first as Finding).arrays))
  return whenSettled(confirmed, (second) => (second as Finding | undefined)?.faults) as Faults | Promise<Faults>
}

function findingOf(
  result: unknown,
  sample: unknown,
  shortened: Shortened,
  heapLimitBytes: number,
): Finding | undefined {
  const [faults, arrays] = [[] as SchemaFault[], new Set<unknown>()]
  let [all, missing] = [0, 0]
  for (const issue of (result as { issues?: Iterable<unknown> } | undefined)?.issues ?? []) {
    const [fault] = schemaFaults([issue])
    const sources: unknown[] = []
    let [at, weight] = [sample, 1]
    const path = (fault?.path ?? []).map((step) => {
      const { source, stride = 1 } = shortened.get(at) ?? {}
      sources.push(source)
      weight *= stride
      at = (at as Record<string | number, unknown> | undefined)?.[step]
      return typeof step === 'number' ? step * stride : step
    })
    // The sample itself causes the issues outside the long arrays, and those about their length.
    if (fault === undefined || weight === 1 || shortened.has(at)) continue
    all += weight
    if (at === undefined) missing += weight
    faults.push({ ...fault, path })
    for (const source of sources) arrays.add(source)
  }
  return missing > MISSING_FIELDS_MAX || all * ISSUE_BYTES > heapLimitBytes ? { faults, arrays } : undefined
}

function countItems(value: unknown): number {
  if (!isPlain(value)) return 0
  let count = Array.isArray(value) ? value.length : 0
  for (const inner of Array.isArray(value) ? value : Object.values(value))
    if (count < SAMPLED_ABOVE_ITEMS) count += countItems(inner)
  return count
}

/** Copies a value with a few items of each long array, or of each of the `suspects`. A schema may change the copy. */
function thin(value: unknown, shortened: Shortened, suspects: Finding['arrays'] | undefined, isKept: boolean): unknown {
  if (!isPlain(value)) return isKept ? value : undefined
  if (!Array.isArray(value))
    return Object.fromEntries(
      Object.entries(value).map(([key, inner]) => [key, thin(inner, shortened, suspects, isKept)]),
    )
  const stride = (suspects?.has(value) ?? value.length >= LONG_ARRAY) ? Math.ceil(value.length / SAMPLE_ITEMS) : 1
  const items = Array.from({ length: Math.ceil(value.length / stride) }, (_, index) =>
    thin(value[index * stride], shortened, suspects, isKept || stride > 1),
  )
  if (stride > 1) shortened.set(items, { source: value, stride })
  return items
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  return Array.isArray(value) || [Object.prototype, null].includes(Object.getPrototypeOf(value))
}
