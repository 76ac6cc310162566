/** Evaluates the relay of `outbox-recipe.ts`. It is a separate file so that bundled programs do not include the compiler. */
import { z } from 'zod'
import { defineService, event, type ShoalNode } from '../../../src/index.ts'
import * as once from '../../../src/once/index.ts'
import type { SqliteDatabase } from './sqlite.ts'

export type StartRelay = (node: ShoalNode, db: Pick<SqliteDatabase, 'query'>) => Promise<once.Worker>

export function loadRelay(source: string): StartRelay {
  const modules: Record<string, unknown> = { shoal: { defineService, event }, 'shoal/once': once, zod: { z } }
  const exported = {} as { startRelay: StartRelay }
  new Function('require', 'exports', source)((name: string) => modules[name], exported)
  return exported.startRelay
}
