/**
 * Validates, encodes and parses the weight of an instance for load balancing. On the wire, the weight is a reserved key
 * of the record's `meta` field. Nodes of 2.0.0 read it there, and pass records on without the fields that they do not
 * know, so it cannot move to a field of its own.
 */
import { recordFor } from '../../base/index-keys.ts'
import { mustBe, type Rule } from '../../base/options.ts'
import { NO_META, type RegistryRecord, type ServiceMeta } from './record.ts'

/** The key of the weight in the encoded `meta` field. */
export const WEIGHT_KEY = 'shoal.weight'
export const DEFAULT_WEIGHT = 1

type WeightedMeta = Pick<RegistryRecord, 'meta' | 'callWeight'>

/** The rule for a weight that a user gives. */
export const weightRule: Rule = mustBe(
  'a finite number from 0 up',
  isWeight,
  'the default is 1, and 0.1 gives an instance a tenth as many calls',
)

/** Returns the `meta` field to encode. The default weight is left out. */
export function metaWithWeight({ meta, callWeight = DEFAULT_WEIGHT }: WeightedMeta): ServiceMeta {
  return callWeight === DEFAULT_WEIGHT ? meta : { ...meta, [WEIGHT_KEY]: callWeight }
}

/** Separates the weight from a decoded `meta` field. Returns `undefined` if the weight is invalid. */
export function splitWeight(field: ServiceMeta): WeightedMeta | undefined {
  const callWeight = field[WEIGHT_KEY]
  if (callWeight === undefined) return { meta: field }
  if (!isWeight(callWeight)) return undefined
  const keys = Object.keys(field).filter((key) => key !== WEIGHT_KEY)
  const meta = recordFor(keys) as Record<string, ServiceMeta[string]>
  for (const key of keys) meta[key] = field[key]
  return { meta: keys.length === 0 ? NO_META : Object.freeze(meta), callWeight }
}

function isWeight(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0
}
