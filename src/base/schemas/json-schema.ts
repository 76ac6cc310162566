/** Inspects a JSON Schema. */

export interface JsonSchema {
  readonly [keyword: string]: unknown
  readonly type?: string | readonly string[]
  readonly enum?: readonly unknown[]
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly additionalProperties?: JsonSchema
  readonly required?: readonly string[]
  readonly items?: JsonSchema
  readonly prefixItems?: readonly JsonSchema[]
  readonly $ref?: string
  readonly $defs?: Readonly<Record<string, JsonSchema>>
}

/** Resolves a `$ref` within `root`. A schema without `$ref` is returned unchanged. */
export function resolved(schema: JsonSchema, root: JsonSchema): JsonSchema {
  if (schema.$ref === undefined) return schema
  return schema.$ref === '#' ? root : (root.$defs?.[definitionOf(schema.$ref)] ?? {})
}

/** Returns the key in `$defs` that a reference points to. */
export function definitionOf(ref: string): string {
  return ref.replace('#/$defs/', '').replaceAll('~1', '/').replaceAll('~0', '~')
}

/** Flattens a schema into its branches, by resolving references and expanding `anyOf`, `oneOf` and `allOf`. */
export function branchesOf(schema: JsonSchema | undefined, root: JsonSchema | undefined = schema): JsonSchema[] {
  const found = new Set(typeof schema === 'object' ? [schema] : [])
  const partsOf = (one: JsonSchema) => (one.$ref === undefined ? one[unionOf(one)] : [resolved(one, root ?? {})])
  for (const one of found) for (const part of (partsOf(one) ?? []) as unknown[]) found.add(Object(part))
  return [...found].filter((one) => one.type !== undefined || partsOf(one) === undefined)
}

/** Returns the keyword under which a schema lists its subschemas. The default is `anyOf`. */
export function unionOf(schema: JsonSchema): string {
  return ['oneOf', 'allOf'].find((keyword) => keyword in schema) ?? 'anyOf'
}

/** Returns the JSON types that a branch allows, or an empty list if it does not restrict the type. */
export function typesOf(branch: JsonSchema): readonly string[] {
  return [branch.type ?? valuesOf(branch)?.map((value) => (value === null ? 'null' : typeof value)) ?? []].flat()
}

export function valuesOf(branch: JsonSchema): readonly unknown[] | undefined {
  return 'const' in branch ? [branch['const']] : branch.enum
}
