/** Reads the transactional outbox from its guide, so that tests run the same code as readers do. */
import { readFileSync } from 'node:fs'
import ts from 'typescript'
import { SqliteDatabase } from './sqlite.ts'

const guide = readFileSync(new URL('../../../docs/guide/outbox.md', import.meta.url), 'utf8')

function blockWith(text: string): string {
  const block = Array.from(guide.matchAll(/^```\w+\n(.*?)^```$/gms), ([, code = '']) => code).find((code) =>
    code.includes(text),
  )
  if (block === undefined) throw new Error(`the outbox recipe has no code block with '${text}'`)
  return block
}

/** The relay as a CommonJS module, for `loadRelay`. */
export function relaySource(): string {
  const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022 }
  return ts.transpileModule(blockWith('function startRelay'), { compilerOptions }).outputText
}

export async function createShopDatabase(file: string): Promise<SqliteDatabase> {
  const db = new SqliteDatabase(file)
  await db.query(`CREATE TABLE orders (id TEXT PRIMARY KEY); ${blockWith('CREATE TABLE outbox')}`)
  return db
}

/** Runs the guide's transaction with another order ID. */
export async function placeOrder(db: SqliteDatabase, orderId: string): Promise<void> {
  await db.query(blockWith('BEGIN').replaceAll('42', orderId))
}

export async function outboxRows(db: SqliteDatabase): Promise<{ data: string; attempts: number }[]> {
  return db.query('SELECT data, attempts FROM outbox ORDER BY id')
}
