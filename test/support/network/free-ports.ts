/** Finds consecutive free ports on a loopback address, for tests of port ranges. */
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'

export interface PortRange {
  readonly host: string
  readonly port: number
  /** `host:first-last` */
  readonly text: string
  /** The address with this offset in the range. */
  at(offset: number): string
}

/**
 * A range cannot be reserved with port 0. It stays free because its host is a random loopback address that no other
 * test uses, and its ports are below those that the OS assigns to sockets on the wildcard address.
 */
export async function freePortRange(count: number): Promise<PortRange> {
  const host = `127.${randomInt(100, 200)}.${randomInt(1, 255)}.${randomInt(1, 255)}`
  const port = randomInt(10_000, 15_000)
  for (let offset = 0; offset < count; offset++) {
    const server = createServer().listen(port + offset, host)
    const failure = await once(server, 'listening').then(
      () => undefined,
      (error: NodeJS.ErrnoException) => error,
    )
    if (failure?.code === 'EADDRINUSE') return freePortRange(count)
    if (failure !== undefined) throw failure
    await once(server.close(), 'close')
  }
  return { host, port, text: `${host}:${port}-${port + count - 1}`, at: (offset) => `${host}:${port + offset}` }
}
