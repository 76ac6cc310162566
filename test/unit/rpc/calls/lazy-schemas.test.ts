/** Contracts with lazy, recursive and asynchronous schemas, for small and for large inputs. */
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z as z4 } from 'zod'
import { z as z3 } from 'zod/v3'
import { defineService, method, type StandardSchemaV1 } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const isKnown = async (id: number): Promise<boolean> => id >= 0

/** Each function returns the schema of a list of trees, and defines the tree only when `define` is called. */
function zodKinds(z: typeof z4) {
  const recursive = (id: z4.ZodType) => () => {
    let tree: z4.ZodType
    const define = () => (tree = z.object({ id, children: z.array(z.lazy(() => tree)).optional() }))
    return { input: z.array(z.lazy(() => tree)), define }
  }
  const treeOf = (): z4.ZodType => z.object({ id: z.number().min(0), children: z.array(z.lazy(treeOf)).optional() })
  return {
    recursive: recursive(z.number().min(0)),
    'recursive and asynchronous': recursive(z.number().refine(isKnown)),
    'built by a function that calls itself': () => ({ input: z.array(treeOf()), define() {} }),
  }
}

const valibotKinds = {
  recursive() {
    let tree: v.GenericSchema
    const input = v.array(v.lazy(() => tree))
    return {
      input,
      define: () => (tree = v.object({ id: v.pipe(v.number(), v.minValue(0)), children: v.optional(input) })),
    }
  },
  'recursive and asynchronous'() {
    let tree: v.GenericSchemaAsync
    const input = v.arrayAsync(v.lazyAsync(async () => tree))
    const id = v.pipeAsync(v.number(), v.checkAsync(isKnown))
    return { input, define: () => (tree = v.objectAsync({ id, children: v.optionalAsync(input) })) }
  },
}

const LIBRARIES: Record<string, Record<string, () => { input: StandardSchemaV1; define(): unknown }>> = {
  'zod 3': zodKinds(z3 as never),
  'zod 4': zodKinds(z4),
  valibot: valibotKinds,
}

describe.each(Object.entries(LIBRARIES))('with %s', (_library, kinds) => {
  it.each(Object.entries(kinds))(
    'a schema that is %s accepts valid trees and names an invalid node',
    async (_kind, make) => {
      const { input, define } = make()
      const Trees = defineService('trees', { version: '1.0.0' }, { add: method({ input, output: z4.unknown() }) })
      define()
      const net = createTestNetwork({ seed: 1 })
      onTestFinished(() => net.close())
      const node = await net.node()
      await node.provide(Trees, { add: (trees) => trees })
      const add = (trees: unknown): Promise<unknown> => net.run(node.stub(Trees).add(trees))

      // The undeclared list makes the value large, without the cost of validating thousands of trees.
      for (const undeclared of [[], Array.from({ length: 20_000 }, (_, id) => id)]) {
        const treesWith = (id: number) => [{ id: 1, undeclared, children: [{ id: 2, children: [{ id }] }] }]
        expect(await add(treesWith(3))).toEqual([{ id: 1, children: [{ id: 2, children: [{ id: 3 }] }] }])
        await expect(add(treesWith(-1))).rejects.toMatchObject({
          code: 'INVALID_ARGUMENT',
          data: { issues: [{ path: [0, 'children', 0, 'children', 0, 'id'] }] },
        })
      }
    },
  )
})
