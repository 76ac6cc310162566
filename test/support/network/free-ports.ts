/** Finds free ports on loopback addresses, for tests that must know a port before a program binds it. */
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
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
  for (let offset = 0; offset < count; offset++) if (!(await isFree(host, port + offset))) return freePortRange(count)
  return { host, port, text: `${host}:${port}-${port + count - 1}`, at: (offset) => `${host}:${port + offset}` }
}

const returnedPorts = new Set<number>()

/**
 * Returns a port that is free for TCP and UDP, and that this process has not been given before. A port that was found by
 * binding port 0 would not stay free, because the OS assigns such ports to the sockets of other tests.
 */
export async function freePort(host: string = '127.0.0.1'): Promise<number> {
  const port = randomInt(15_000, 32_000)
  if (returnedPorts.has(port)) return freePort(host)
  returnedPorts.add(port)
  return (await isFree(host, port)) ? port : freePort(host)
}

async function isFree(host: string, port: number): Promise<boolean> {
  const sockets = [createServer().listen(port, host), createSocket('udp4').bind(port, host)]
  const results = await Promise.allSettled(sockets.map((socket) => once(socket, 'listening')))
  await Promise.all(sockets.map((socket) => new Promise<unknown>((resolve) => socket.close(() => resolve(undefined)))))
  const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []))
  const unexpected = errors.find(({ code }) => code !== 'EADDRINUSE')
  if (unexpected !== undefined) throw unexpected
  return errors.length === 0
}
