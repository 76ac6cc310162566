/** A store for `shoal/keyed` on MySQL or MariaDB. */
import type { KeyedStore } from '../../src/keyed/index.ts'

type Value = string | number | boolean | null

/** The part of a pool of `mysql2/promise` that the store uses. */
export interface Pool {
  execute(sql: string, values: Value[]): Promise<[result: unknown, fields: unknown]>
}

interface Columns {
  readonly id: Buffer
  readonly state: string | null
  readonly version: number | string
  readonly shape: number
  readonly due_at: number | string
  readonly alarms: string
}

/** Both errors guarantee that the statement has stored nothing. Concurrent inserts of one key can deadlock. */
const CONFLICT_CODES: readonly unknown[] = ['ER_DUP_ENTRY', 'ER_LOCK_DEADLOCK']

/** Keeps state in a table. Run the SQL in `schema` first, which is safe to repeat. */
export function mysqlStore(pool: Pool, table: string): Required<KeyedStore> & { readonly schema: string } {
  if (!/^\w+$/.test(table)) throw new Error(`the table name '${table}' may have only letters, digits and underscores`)
  const quotedTable = `\`${table}\``

  async function read(sql: string, values: Value[]): Promise<Columns[]> {
    const [rows] = await pool.execute(sql, values)
    return rows as Columns[]
  }

  async function write(sql: string, values: Value[]): Promise<number> {
    try {
      const [result] = await pool.execute(sql, values)
      return (result as { affectedRows: number }).affectedRows
    } catch (error) {
      if (CONFLICT_CODES.includes((error as { code?: unknown }).code)) return 0
      throw error
    }
  }

  return {
    schema: `CREATE TABLE IF NOT EXISTS ${quotedTable} (
      id VARBINARY(1024) PRIMARY KEY,
      state LONGTEXT,
      version BIGINT NOT NULL,
      shape INT NOT NULL,
      alarms LONGTEXT,
      due_at BIGINT,
      purge_at BIGINT,
      INDEX (due_at, id),
      INDEX (purge_at)
    ) ENGINE = InnoDB, CHARACTER SET = utf8mb4`,

    async load(key) {
      const [row] = await read(`SELECT state, version, shape FROM ${quotedTable} WHERE id = ?`, [key])
      if (row === undefined) return undefined
      return { json: row.state, version: Number(row.version), shape: row.shape }
    },

    save(key, next, previous) {
      const dueAt = next.json === null ? null : next.dueAt
      const purgeAt = next.json === null ? next.dueAt : null
      const columns = 'state = ?, version = ?, shape = ?, alarms = ?, due_at = ?, purge_at = ?'
      const values = [next.json, next.version, next.shape, next.alarms, dueAt, purgeAt]
      if (previous === undefined) return write(`INSERT INTO ${quotedTable} SET ${columns}, id = ?`, [...values, key])
      const sql = `UPDATE ${quotedTable} SET ${columns} WHERE id = ? AND version = ? AND (state IS NULL) = ?`
      return write(sql, [...values, key, previous.version, previous.json === null])
    },

    async due(now, limit, after) {
      const behind = after ? 'AND (due_at > ? OR (due_at = ? AND id > ?))' : ''
      const rows = await read(
        `SELECT id, due_at, alarms FROM ${quotedTable} WHERE due_at <= ? ${behind} ORDER BY due_at, id LIMIT ${limit}`,
        after ? [now, after.dueAt, after.dueAt, after.key] : [now],
      )
      return rows.map((row) => ({ key: row.id.toString(), dueAt: Number(row.due_at), alarms: row.alarms }))
    },

    purge: (now) => write(`DELETE FROM ${quotedTable} WHERE purge_at <= ? ORDER BY purge_at, id LIMIT 1000`, [now]),
  }
}
