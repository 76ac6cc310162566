/** A PostgreSQL server that belongs to one test, which can restart the server and interrupt the network to it. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, readdirSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { onTestFinished } from 'vitest'
import { temporaryFolder } from '../temporary-file.ts'
import { until } from '../until.ts'

/** Debian keeps the programs of the server off PATH, in one folder for each version. */
const VERSIONS = '/usr/lib/postgresql'
const PROGRAMS = (existsSync(VERSIONS) ? readdirSync(VERSIONS) : [])
  .map((version) => join(VERSIONS, version, 'bin'))
  .findLast((folder) => existsSync(join(folder, 'initdb')))
/** PostgreSQL refuses to run as root, so root runs it as the user `nobody`. */
const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined

/** Why the tests that start their own server are skipped, or `undefined` if they can run. */
export const INITDB_MISSING: string | undefined =
  PROGRAMS === undefined ? `needs a PostgreSQL server in ${VERSIONS}` : undefined

export interface PostgresServer {
  /** The path of the server's Unix socket. The server does not listen on TCP. */
  readonly socket: string
  /** Runs SQL as the superuser, on a connection of its own. Returns the first column of each row. */
  query<Value>(sql: string, values?: unknown[]): Promise<Value[]>
  /** Shuts the server down as `pg_ctl restart` does, and resolves when it accepts connections again. */
  restart(): Promise<void>
}

export async function startPostgres(): Promise<PostgresServer> {
  const folder = temporaryFolder()
  if (USER !== undefined) chownSync(folder, USER.uid, USER.gid)
  const options = { ...USER, cwd: folder }
  const settings = ['--no-sync', '--no-locale', '--auth=trust', '--username=postgres', '--encoding=UTF8']
  await promisify(execFile)(`${PROGRAMS}/initdb`, [...settings, folder], options)
  let server: ChildProcess
  let exited: Promise<unknown>

  async function query<Value>(text: string, values: unknown[] = []): Promise<Value[]> {
    const client = new pg.Client({ host: folder, port: 5432, user: 'postgres', database: 'postgres' })
    await client.connect()
    const { rows = [] } = await client.query({ text, values, rowMode: 'array' }).finally(() => client.end())
    return rows.map(([value]) => value)
  }

  async function start(): Promise<void> {
    const flags = ['-D', folder, '-k', folder, '-p', '5432', '-h', '', '-F']
    server = spawn(`${PROGRAMS}/postgres`, flags, { ...options, stdio: 'ignore' })
    exited = once(server, 'exit')
    await until('PostgreSQL accepts connections', () => query('SELECT').catch(() => false), { every: 100 })
  }

  async function stop(signal: NodeJS.Signals): Promise<void> {
    server.kill(signal)
    await exited
  }

  onTestFinished(() => stop('SIGQUIT'))
  await start()
  return { socket: join(folder, '.s.PGSQL.5432'), query, restart: () => stop('SIGINT').then(start) }
}

export interface PausableProxy {
  readonly port: number
  /** Stops forwarding on the open connections, without closing them. New connections work. */
  pause(): void
  resume(): void
}

/** Forwards a loopback port to a Unix socket. */
export async function startProxy(path: string): Promise<PausableProxy> {
  const sockets: Socket[] = []
  function forward(from: Socket, to: Socket): void {
    sockets.push(from)
    from.on('data', (chunk) => to.write(chunk)).on('error', () => {})
    from.on('close', () => (from.isPaused() ? from.once('resume', () => to.end()) : to.end()))
  }
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect(path)
    forward(client, server)
    forward(server, client)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    proxy.close()
    for (const socket of sockets) socket.destroy()
  })
  return {
    port: (proxy.address() as AddressInfo).port,
    pause() {
      for (const socket of sockets) socket.pause()
    },
    resume() {
      for (const socket of sockets) socket.resume()
    },
  }
}
