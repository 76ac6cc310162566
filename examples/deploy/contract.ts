/** The contract that the server and the gateway share. In your own project, import from 'shoal'. */
import { z } from 'zod'
import { type Contract, defineService, type Method, method } from '../../src/index.ts'

// The type is written out only because this repository compiles with `isolatedDeclarations`.
export const Greeter: Contract<{ greet: Method<[{ name: string }], string> }> = defineService(
  'greeter',
  { version: '1.0.0' },
  { greet: method({ http: 'GET /greet/:name', input: z.object({ name: z.string().max(100) }), output: z.string() }) },
)
