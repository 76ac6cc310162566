/** Collects the named schemas of an OpenAPI document, and rewrites the references to them. */
import { definitionOf, type JsonSchema } from '../../base/schemas/json-schema.ts'
import { NATIVE, OPAQUE } from '../json-schema.ts'
import { toJson } from '../values.ts'

/** Copies a part of a schema, and rewrites its references for the document. */
export type Embed = (part: JsonSchema) => JsonSchema

export const STRING: JsonSchema = { type: 'string' }
export const BINARY: JsonSchema = { type: 'string', format: 'binary' }
/** Stands for a schema that cannot be converted to JSON Schema. */
export const OPEN: JsonSchema = { type: 'object', additionalProperties: {} }

const PATH = '#/components/schemas/'

export class Components {
  readonly #schemas = new Map<string, JsonSchema>()
  /** The component of each schema name, by the suffix, prefix and name that identify it. */
  readonly #names = new Map<string, string>()

  /** Adds one of the gateway's own schemas, and returns a reference to it. Call it before `embedder`. */
  add(name: string, schema: JsonSchema): JsonSchema {
    this.#schemas.set(this.#nameOf('', name, ''), schema)
    return { $ref: PATH + name }
  }

  /**
   * Moves the definitions of `root` into the components. They keep their names, followed by `suffix`. If a different
   * schema already has one of those names, all of them get the operation's `id` as a prefix.
   */
  embedder(root: JsonSchema, id: string, suffix: string): Embed {
    let prefix = ''
    const nameOf = (key: string): string =>
      key === '#' ? this.#nameOf(id, '', suffix) : this.#nameOf(prefix, key, suffix)
    const revive = (key: string, value: unknown): unknown => {
      if (typeof value !== 'string') return value
      if (key === '$ref' && value[0] === '#') return PATH + nameOf(definitionOf(value))
      return key === NATIVE || key === OPAQUE || key === '$schema' ? undefined : value
    }
    const embed: Embed = ({ $defs, ...part }) => JSON.parse(toJson(part), revive)
    const all = Object.entries({ ...root.$defs, ...(toJson(root).includes('"$ref":"#"') && { '#': root }) })
    if (all.some(([key, one]) => toJson(this.#schemas.get(nameOf(key)) ?? embed(one)) !== toJson(embed(one))))
      prefix = `${id}.`
    for (const [key, one] of all) this.#schemas.set(nameOf(key), embed(one))
    return embed
  }

  toObject(): Record<string, JsonSchema> {
    return Object.fromEntries(this.#schemas)
  }

  /**
   * OpenAPI allows only ASCII letters, digits and `._-` in the name of a component, so different names can have the same
   * spelling. So can the input `Order` and the output `OrderInput`. Later names then get a number.
   */
  #nameOf(prefix: string, key: string, suffix: string): string {
    return this.#names.getOrInsertComputed(JSON.stringify([prefix, key, suffix]), () => {
      const spelling = `${prefix}${key}${suffix}`.replace(/[^\w.-]/g, '_')
      const taken = new Set(this.#names.values())
      let name = spelling
      for (let count = 2; taken.has(name); count++) name = `${spelling}_${count}`
      return name
    })
  }
}
