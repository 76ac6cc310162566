/** The store for PostgreSQL. The state travels as text in both directions, so that no driver converts it. */
import { ShoalError } from '../base/errors.js'
import { checkValue, mustBe } from '../base/options.js'
import type { KeyedStore } from './store.js'

interface Database {
  query(text: string, values: unknown[]): PromiseLike<{ readonly rows: readonly unknown[] }>
}

/** The type of a `bigint` column depends on the driver and its settings. */
type Integer = string | number | bigint

interface Columns {
  readonly id: string | Integer
  readonly state: string | null
  readonly version: Integer
  readonly shoal_shape: Integer
  readonly shoal_due: Integer
  readonly shoal_alarms: string
}

const UNDEFINED_TABLE = '42P01'
const UNDEFINED_COLUMN = '42703'
const PURGE_ROWS_MAX = 1_000

const databaseRule = mustBe(
  'a pool with query(text, values)',
  (database) => typeof (database as Database | undefined)?.query === 'function',
)
const tableRule = mustBe(
  "a name of up to 50 lower-case letters, digits and underscores, such as 'lots' or 'shop.lots'",
  (name) => typeof name === 'string' && /^([a-z_][a-z\d_]{0,62}\.)?[a-z_][a-z\d_]{0,49}$/.test(name),
)

/**
 * Keeps state in a table, through a pool of `pg` or a PGlite database. Run the SQL in `schema` first, which creates the
 * table or completes a table that `load` and `save` have used. If the table is complete, that SQL does not lock it and
 * does not need its owner, so it can run at every start.
 */
export function postgresStore(database: Database, table: string): Required<KeyedStore> & { readonly schema: string } {
  checkValue('database', database, databaseRule)
  checkValue('table', table, tableRule)
  const quotedTable = `"${table.replace('.', '"."')}"`
  const sql = statementsFor(quotedTable)

  async function query(text: string, values: unknown[]): Promise<readonly Columns[]> {
    try {
      const { rows } = await database.query(text, values)
      return rows as readonly Columns[]
    } catch (error) {
      throw withRemedy(error, quotedTable)
    }
  }

  return {
    schema: schemaFor(quotedTable),

    async load(key) {
      const [row] = await query(sql.load, [key])
      if (row === undefined) return undefined
      return { json: row.state, version: Number(row.version), shape: Number(row.shoal_shape) }
    },

    async save(key, next, previous) {
      const values = [key, next.json, next.version, next.shape, next.dueAt, next.alarms]
      const saved = previous
        ? await query(sql.update, [...values, previous.version, previous.json === null])
        : await query(sql.insert, values)
      return saved.length
    },

    async due(now, limit, after) {
      const rows = after
        ? await query(sql.nextDuePage, [now, limit, after.dueAt, after.key])
        : await query(sql.firstDuePage, [now, limit])
      return rows.map((row) => ({ key: String(row.id), dueAt: Number(row.shoal_due), alarms: row.shoal_alarms }))
    },

    async purge(now) {
      const purged = await query(sql.purge, [now])
      return purged.length
    },
  }
}

/** Drivers have different names for the number of changed rows, so each write returns one row for each change. */
function statementsFor(table: string) {
  const dueRows = `SELECT id, shoal_due, shoal_alarms FROM ${table} WHERE shoal_due <= $1 AND shoal_alarms IS NOT NULL`
  return {
    load: `SELECT state::text, version, shoal_shape FROM ${table} WHERE id = $1`,
    insert: `INSERT INTO ${table} (id, state, version, shoal_shape, shoal_due, shoal_alarms)
      VALUES ($1, $2::text::json, $3, $4, $5, $6)
      ON CONFLICT (id) DO NOTHING RETURNING 1`,
    update: `UPDATE ${table}
      SET state = $2::text::json, version = $3, shoal_shape = $4, shoal_due = $5, shoal_alarms = $6
      WHERE id = $1 AND version = $7 AND (state IS NULL) = $8 RETURNING 1`,
    firstDuePage: `${dueRows} ORDER BY shoal_due, id LIMIT $2`,
    nextDuePage: `${dueRows} AND (shoal_due, id) > ($3, $4) ORDER BY shoal_due, id LIMIT $2`,
    purge: `DELETE FROM ${table} WHERE id = ANY (ARRAY(
      SELECT id FROM ${table} WHERE state IS NULL AND shoal_due <= $1 LIMIT ${PURGE_ROWS_MAX} FOR UPDATE SKIP LOCKED
    )) RETURNING 1`,
  }
}

/**
 * `ALTER TABLE` and `CREATE INDEX` lock the table even with `IF NOT EXISTS`, so the SQL reads the catalog first. The
 * index is recognized by its column, because a table that is renamed keeps the names of its indexes.
 */
function schemaFor(table: string): string {
  const hasColumns = `4 = (
    SELECT count(*) FROM pg_attribute WHERE attrelid = to_regclass('${table}')
    AND (attname IN ('shoal_shape', 'shoal_due', 'shoal_alarms') OR (attname = 'state' AND NOT attnotnull))
  )`
  const hasIndex = `EXISTS (
    SELECT FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
    WHERE indrelid = to_regclass('${table}') AND attname = 'shoal_due' AND indisvalid
  )`
  return `DO $$
DECLARE
  previous_lock_timeout text := current_setting('lock_timeout');
BEGIN
  IF ${hasColumns} AND ${hasIndex} THEN
    RETURN;
  END IF;

  /* Processes that start together take turns. */
  PERFORM pg_advisory_xact_lock(hashtext('shoal/keyed'));
  /* All other queries of the table wait while ALTER TABLE waits for its lock. */
  SET LOCAL lock_timeout = '2s';
  IF to_regclass('${table}') IS NULL THEN
    CREATE TABLE IF NOT EXISTS ${table} (id text PRIMARY KEY, state json, version bigint NOT NULL);
  END IF;
  /* This fails if the name belongs to an unrelated table. */
  PERFORM id, state, version FROM ${table} LIMIT 0;
  ALTER TABLE ${table}
    ALTER state DROP NOT NULL,
    ADD IF NOT EXISTS shoal_shape integer NOT NULL DEFAULT 0,
    ADD IF NOT EXISTS shoal_due bigint,
    ADD IF NOT EXISTS shoal_alarms text;
  IF NOT ${hasIndex} THEN
    CREATE INDEX ON ${table} (shoal_due, id) WHERE shoal_due IS NOT NULL;
  END IF;
  PERFORM set_config('lock_timeout', previous_lock_timeout, true);
END $$`
}

/** Explains a missing table or column, and returns any other error unchanged. */
function withRemedy(cause: unknown, table: string): unknown {
  const { code, message } = (cause ?? {}) as { code?: unknown; message?: unknown }
  if (code !== UNDEFINED_TABLE && code !== UNDEFINED_COLUMN) return cause
  const remedy = "check its name and the search path, or run the SQL in the store's property 'schema'"
  return new ShoalError('INVALID_ARGUMENT', `the table ${table} is not set up (${message}); ${remedy}`, { cause })
}
