/**
 * Compares a conversation between a caller and a callee with a golden file, step by step. Each side must write the
 * recorded bytes and is given the recorded bytes, as if its peer were the version that made the recording.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect } from 'vitest'
import { concatBytes } from '../../../src/base/bytes.ts'
import { type ManualLink, SessionPair } from './session-pair.ts'

export interface Step {
  readonly from: 'caller' | 'callee'
  readonly name: string
  /** Hex, with `78x65000` for a byte that is repeated. */
  readonly bytes: string
}

const FILE = new URL('../../vectors/rpc-transcript.json', import.meta.url)
/** Rewrites the golden file. Do that only for a change in the changelog that older nodes can still read. */
const isWriting = process.env['TRANSCRIPT'] === 'write'

export function readTranscript(): readonly Step[] {
  return (JSON.parse(readFileSync(FILE, 'utf8')) as { readonly steps: readonly Step[] }).steps
}

export class Transcript {
  readonly pair: SessionPair = new SessionPair()
  readonly #golden: readonly Step[] = isWriting ? [] : readTranscript()
  readonly #steps: Step[] = []

  /** Checks what the caller has written so far, and delivers it to the callee. */
  call(name: string): void {
    const bytes = this.#step('caller', name, this.pair.callerLink)
    this.pair.sendToCallee(bytes)
  }

  answer(name: string): void {
    const bytes = this.#step('callee', name, this.pair.calleeLink)
    this.pair.answer(bytes)
  }

  /** Checks that no recorded step is left. */
  end(): void {
    const about = 'Every frame kind of the rpc wire in one conversation; see test/support/rpc/rpc-transcript.ts.'
    if (isWriting) writeFileSync(FILE, `${JSON.stringify({ about, steps: this.#steps }, undefined, 1)}\n`)
    else expect(this.#steps.length).toBe(this.#golden.length)
  }

  #step(from: Step['from'], name: string, link: ManualLink): Uint8Array {
    const own = link.take()
    const step = { from, name, bytes: packed(own) }
    const golden = isWriting ? step : this.#golden[this.#steps.length]
    this.#steps.push(step)
    expect(step).toEqual(golden)
    return unpacked(golden?.bytes ?? '')
  }
}

/** A byte that is repeated more often than this is run-length encoded. */
const RUN_MIN = 64

function packed(bytes: Uint8Array): string {
  let parts = ''
  for (let at = 0; at < bytes.length;) {
    let end = at + 1
    while (end < bytes.length && bytes[end] === bytes[at]) end++
    const hex = (bytes[at] ?? 0).toString(16).padStart(2, '0')
    parts += end - at > RUN_MIN ? ` ${hex}x${end - at} ` : hex.repeat(end - at)
    at = end
  }
  return parts.trim()
}

export function unpacked(text: string): Uint8Array {
  const parts = text.split(' ').filter((part) => part !== '')
  return concatBytes(
    parts.map((part) => {
      const [hex = '', count] = part.split('x')
      return count === undefined
        ? new Uint8Array(Buffer.from(hex, 'hex'))
        : new Uint8Array(Number(count)).fill(Number.parseInt(hex, 16))
    }),
  )
}
