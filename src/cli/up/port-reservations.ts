/**
 * Finds and reserves the ports that `shoal up` hands to its processes.
 *
 * A port that is free at the moment may still belong to another `shoal up`, whose process is starting, has crashed or
 * never listens. That project's nodes have the port as a seed, so taking it would merge the two clusters. Each command
 * therefore holds a lock on its ports until it exits. The lock is a UDP socket on another port, because binding is
 * atomic and the OS releases the socket however the command ends.
 */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { networkInterfaces } from 'node:os'
import { tryOrUndefined } from '../../base/errors.ts'
import { isPortUnavailable } from '../../base/port-range.ts'
import { CliError } from '../cli-error.ts'

export const PORT_MAX = 65_535
const LOCK_DISTANCE = 10_000
/**
 * Gossip ports are taken in blocks, and only if the whole block is free. This avoids the seeds of nodes that hold no
 * lock, such as nodes that were started by hand or that have outlived their `shoal up`.
 */
const BLOCK_SIZE = 10

export class PortReservations {
  readonly #locks: Socket[] = []
  readonly #addresses = localAddresses()

  /** Reserves the first free port from `first` on. */
  one(first: number): Promise<number> {
    return this.#reserve(first, 1)
  }

  /** Reserves whole blocks from `first` on, and returns `count` consecutive ports. */
  async block(first: number, count: number): Promise<number[]> {
    const start = await this.#reserve(first, BLOCK_SIZE * Math.ceil(count / BLOCK_SIZE), BLOCK_SIZE)
    return Array.from({ length: count }, (_, at) => start + at)
  }

  release(): Promise<void> {
    return this.#releaseFrom(0)
  }

  async #reserve(first: number, size: number, step = 1): Promise<number> {
    const heldBefore = this.#locks.length
    for (let start = first; start + size - 1 <= PORT_MAX; start += step) {
      let port = start
      while (port < start + size && (await this.#lock(port)) && (await this.#isFree(port))) port++
      if (port === start + size) return start
      await this.#releaseFrom(heldBefore)
    }
    throw new CliError('failed', `there are not enough free ports from ${first} to ${PORT_MAX}`)
  }

  async #lock(port: number): Promise<boolean> {
    const lockPort = port + LOCK_DISTANCE <= PORT_MAX ? port + LOCK_DISTANCE : port - LOCK_DISTANCE
    const socket = createSocket('udp4')
    try {
      await once(socket.bind(lockPort, '127.0.0.1'), 'listening')
      this.#locks.push(socket)
      return true
    } catch (error) {
      socket.close()
      if (isPortUnavailable(error)) return false
      throw error
    }
  }

  async #releaseFrom(index: number): Promise<void> {
    await Promise.all(this.#locks.splice(index).map((socket) => once(socket.close(), 'close')))
  }

  /** Tries every address, because macOS and Windows let a wildcard and a specific address share a port. */
  async #isFree(port: number): Promise<boolean> {
    for (const address of this.#addresses) {
      const server = createServer((connection) => connection.destroy())
      if (!(await mayBind(server.listen(port, address)))) return false
      if (!(await mayBind(createSocket(address.includes(':') ? 'udp6' : 'udp4').bind(port, address)))) return false
    }
    return true
  }
}

/** Waits for a socket to bind, and closes it. An address that cannot be used at all, as without IPv6, is no obstacle. */
async function mayBind(socket: ReturnType<typeof createServer> | Socket): Promise<boolean> {
  try {
    await once(socket, 'listening')
    return true
  } catch (error) {
    return !isPortUnavailable(error)
  } finally {
    await new Promise<unknown>((resolve) => socket.close(() => resolve(undefined)))
  }
}

function localAddresses(): string[] {
  const interfaces = tryOrUndefined(networkInterfaces) ?? {} // Some sandboxes do not allow listing the interfaces.
  const own = Object.values(interfaces).flatMap((list) => list?.map(({ address }) => address) ?? [])
  return [...new Set(['0.0.0.0', '::', '127.0.0.1', '::1', ...own])]
}
