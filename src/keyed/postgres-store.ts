/** The store for PostgreSQL. The state travels as text in both directions, so that no driver converts it. */
import { invalidInput } from '../base/errors.js'
import { checkValue, mustBe } from '../base/options.js'
import type { KeyedStore } from './store.js'

interface Database {
  query(text: string, values: unknown[]): PromiseLike<{ readonly rows: readonly unknown[] }>
}

type Columns = Record<'id' | 'json' | 'version' | 'shoal_shape' | 'shoal_due' | 'shoal_alarms', unknown>

const databaseRule = mustBe('a pool with query(text, values)', (db) => typeof (db as Database)?.query === 'function')
const tableRule = mustBe(
  "a name in lower case, such as 'lots' or 'shop.lots'",
  (name) => typeof name === 'string' && /^([a-z_][a-z\d_]*\.)?[a-z_][a-z\d_]{0,49}$/.test(name),
)

/**
 * Keeps state in a table, through a pool of `pg` or a PGlite database. Run the SQL in `schema` first. It creates the
 * table or completes a table of shoal 1.6, and is safe to repeat.
 */
export function postgresStore(database: Database, table: string): Required<KeyedStore> & { readonly schema: string } {
  checkValue('database', database, databaseRule)
  const name = `"${checkValue('table', table, tableRule).replace('.', '"."')}"`
  const schema = `DO $$ BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('shoal/keyed'));
  SET LOCAL lock_timeout = '2s';
  CREATE TABLE IF NOT EXISTS ${name} (id text PRIMARY KEY, state json, version bigint NOT NULL);
  ALTER TABLE ${name} ALTER state DROP NOT NULL,
    ADD IF NOT EXISTS shoal_shape integer NOT NULL DEFAULT 0,
    ADD IF NOT EXISTS shoal_due bigint,
    ADD IF NOT EXISTS shoal_alarms text;
  CREATE INDEX IF NOT EXISTS "${table.split('.').at(-1)}_shoal_due" ON ${name} (shoal_due, id) WHERE shoal_due IS NOT NULL;
END $$`

  async function query(text: string, values: unknown[]): Promise<Columns[]> {
    try {
      return (await database.query(text, values)).rows as Columns[]
    } catch (cause) {
      const { code, message } = cause as { code?: unknown; message: string }
      if (code !== '42P01' && code !== '42703') throw cause // These codes mean a missing table or column.
      const remedy = "check the search path, or run the SQL in the store's property 'schema'"
      throw invalidInput(`the table ${name} is not set up (${message}); ${remedy}`)
    }
  }

  return {
    schema,
    async load(key) {
      const [row] = await query(`SELECT state::text AS json, version, shoal_shape FROM ${name} WHERE id = $1`, [key])
      return row && { json: row.json as string | null, version: Number(row.version), shape: Number(row.shoal_shape) }
    },
    async save(key, { json, version, shape, dueAt, alarms }, previous) {
      const columns = 'state, version, shoal_shape, shoal_due, shoal_alarms'
      const values = '$2::text::json, $3::bigint, $4, $5, $6'
      const sql = previous
        ? `UPDATE ${name} SET (${columns}) = (${values}) WHERE id = $1 AND version = $3 - 1 AND state IS ${previous.json === null ? '' : 'NOT '}NULL`
        : `INSERT INTO ${name} (id, ${columns}) VALUES ($1, ${values}) ON CONFLICT (id) DO NOTHING`
      return (await query(`${sql} RETURNING 1`, [key, json, version, shape, dueAt, alarms])).length
    },
    async due(now, limit, after) {
      const where = `shoal_due <= $1 AND shoal_alarms IS NOT NULL${after ? ' AND (shoal_due, id) > ($3, $4)' : ''}`
      const sql = `SELECT id, shoal_due, shoal_alarms FROM ${name} WHERE ${where} ORDER BY shoal_due, id LIMIT $2`
      const rows = await query(sql, after ? [now, limit, after.dueAt, after.key] : [now, limit])
      return rows.map((row) => ({
        key: String(row.id),
        dueAt: Number(row.shoal_due),
        alarms: String(row.shoal_alarms),
      }))
    },
    async purge(now) {
      const expired = `SELECT id FROM ${name} WHERE state IS NULL AND shoal_due <= $1 LIMIT 1000 FOR UPDATE SKIP LOCKED`
      return (await query(`DELETE FROM ${name} WHERE id = ANY (ARRAY(${expired})) RETURNING 1`, [now])).length
    },
  }
}
