/** The zod schemas of the generated programs, with valid and invalid values for each. */
import { z } from 'zod'
import { type Random, randomInt } from '../../../src/base/random.ts'
import type { SchemaName } from './program.ts'

/** Limits the time that the simulation takes if a build expands the whole schema. Values have at most 3 levels. */
const FILTER_LEVELS_MAX = 8

/** Creates new schemas. They call `onCallback` whenever validation runs one of the program's own functions. */
export function createSchemas(onCallback: (schema: SchemaName) => void): Record<SchemaName, z.ZodType> {
  function counted<Value>(schema: SchemaName, value: Value): Value {
    onCallback(schema)
    return value
  }

  const age = z.number().int().min(0)
  const tree: z.ZodType = z.object({ age, and: z.lazy(() => counted('shared lazy', z.array(tree))).optional() })

  /** Builds a new schema for each level, as a function for generic filters does. */
  function filter(level: number): z.ZodType {
    if (level === FILTER_LEVELS_MAX) return z.object({ age })
    const nested = (): z.ZodType => z.lazy(() => counted('generated lazy', z.array(filter(level + 1)))).optional()
    return z.object({ age, and: nested(), or: nested() })
  }

  return {
    flat: z.object({ age, role: z.string().default('guest'), seen: z.date().optional() }),
    transform: z.object({ age }).transform((person) => counted('transform', { months: 12 * person.age })),
    union: z.union([z.string(), z.object({ age: age.refine((value) => counted('union', value < 200)) })]),
    asynchronous: z.object({ age: z.number().refine(async (value) => counted('asynchronous', value >= 0)) }),
    'shared lazy': tree,
    'generated lazy': filter(0),
  }
}

/** Returns a value that fits every schema, or one that fits none. */
export function generateValue(random: Random, isValid: boolean, levels: number = 1 + randomInt(random, 3)): object {
  const age = isValid ? randomInt(random, 100) : -1
  if (levels === 1) return { age, seen: new Date(age * 1_000), note: undefined }
  return { age, [random() < 0.7 ? 'and' : 'or']: [generateValue(random, isValid, levels - 1)] }
}
