/**
 * Tracks the pings that users start with `Membership.ping`, and settles their promises when the SWIM core reports back.
 */
import { invalidInput, ShoalError } from '../base/errors.ts'
import { msAboveZero } from '../base/options.ts'
import type { Driver } from './driver.ts'

export interface PingOptions {
  /** How long to wait for the answer, in ms. Default: the profile's `probeTimeoutMs`. */
  readonly timeout?: number
}

interface PendingPing {
  readonly resolve: (rttMs: number) => void
  readonly reject: (error: ShoalError) => void
  readonly member: string
  readonly timeoutMs: number
}

const checkTimeout = msAboveZero(3_600_000)

export class PendingPings {
  readonly #waiting = new Map<number, PendingPing>()

  start(driver: Driver, member: string, timeoutMs: number): Promise<number> {
    const problem = checkTimeout(timeoutMs, 'timeout')
    if (problem !== undefined) return Promise.reject(invalidInput(problem))
    return new Promise((resolve, reject) => {
      driver.input((swim, now) => {
        if (swim.member(member) === undefined) {
          reject(invalidInput(`unknown member '${member}'`))
          return
        }
        const id = swim.ping(member, timeoutMs, now)
        if (id === undefined)
          reject(
            new ShoalError('OVERLOADED', `cannot ping '${member}': too many pings are in progress, try again later`),
          )
        else this.#waiting.set(id, { resolve, reject, member, timeoutMs })
      })
    })
  }

  settle(id: number, rttMs: number | undefined): void {
    const waiting = this.#waiting.get(id)
    this.#waiting.delete(id)
    if (waiting === undefined) return
    const { member, timeoutMs } = waiting
    if (rttMs !== undefined) waiting.resolve(rttMs)
    else waiting.reject(new ShoalError('UNREACHABLE', `'${member}' did not answer a UDP ping within ${timeoutMs} ms`))
  }

  close(name: string): void {
    for (const { reject } of this.#waiting.values()) reject(closedError(name))
    this.#waiting.clear()
  }
}

export function closedError(name: string): ShoalError {
  return new ShoalError('CLOSED', `node '${name}' is closed`)
}
