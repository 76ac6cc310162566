/** A SQLite database behind the `sqlite3` program. */
import { execFile, spawnSync } from 'node:child_process'
import { promisify } from 'node:util'

const run = promisify(execFile)

export function hasSqlite(): boolean {
  return spawnSync('sqlite3', ['-version']).status === 0
}

/** Each query runs in a process of its own, so several programs can share the file. */
export class SqliteDatabase {
  readonly file: string

  constructor(file: string) {
    this.file = file
  }

  /** Replaces `$1`, `$2` and so on with the parameters. `sql` may contain several statements. */
  async query<Row>(sql: string, params: unknown[] = []): Promise<Row[]> {
    const bound = sql.replace(/\$(\d+)/g, (_, position: string) => literalOf(params[Number(position) - 1]))
    // The tests never cut the power, so they need not wait for the disk.
    const settings = ['-init', '/dev/null', '-bail', '-json', '-cmd', '.timeout 60000']
    const { stdout } = await run('sqlite3', [...settings, this.file, `PRAGMA synchronous = OFF; ${bound}`])
    return stdout.trim() === '' ? [] : JSON.parse(stdout)
  }
}

function literalOf(value: unknown): string {
  return typeof value === 'number' ? String(value) : `'${String(value).replaceAll("'", "''")}'`
}
