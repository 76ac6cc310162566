/**
 * Creates and validates boot IDs, which order the successive runs of a node name. A boot ID is the start time in ms as
 * 12 hex digits, followed by 8 random hex digits. The fixed width and lower case make string comparison give the right
 * order.
 */
import { type Random, randomInt } from '../../base/random.ts'

const TIME_DIGITS = 12
const RANDOM_DIGITS = 8
const TIME_MAX = 0xffff_ffff_ffff
const BOOT_ID = /^[0-9a-f]{20}$/

/** Creates the boot ID of a process that started at the wall-clock time `nowMs`. */
export function makeBootId(nowMs: number, random: Random): string {
  const time = Math.min(TIME_MAX, Math.max(0, Math.floor(nowMs)))
  return hex(time, TIME_DIGITS) + hex(randomInt(random, 0x1_0000_0000), RANDOM_DIGITS)
}

export function isBootId(text: string): boolean {
  return BOOT_ID.test(text)
}

/** Returns the start time in ms on the process's own wall clock, or NaN for the empty string. */
export function timeOfBootId(bootId: string): number {
  return Number.parseInt(bootId.slice(0, TIME_DIGITS), 16)
}

/**
 * Returns a boot ID that is greater than `seen`. A restarted node needs one if its clock was set back and the cluster
 * still knows its previous, higher ID. Returns `undefined` if `seen` is the highest possible ID, which can only be
 * forged.
 */
export function raisedBootId(seen: string, random: Random): string | undefined {
  const time = timeOfBootId(seen)
  if (time < TIME_MAX) return makeBootId(time + 1, random)
  const low = Number.parseInt(seen.slice(TIME_DIGITS), 16)
  return low < 0xffff_ffff ? hex(TIME_MAX, TIME_DIGITS) + hex(low + 1, RANDOM_DIGITS) : undefined
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, '0')
}
