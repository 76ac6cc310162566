/** Generates snapshots whose contents are determined by a number, so that a test can tell whether a file is intact. */
import { encodeSnapshot } from '../../../src/membership/seeds/snapshot.ts'

export function numberedSnapshot(number: number): string {
  const members = [{ name: `${number}`, address: `10.0.0.1:${(number % 65_535) + 1}` }]
  for (let i = 0; i < number % 300; i++)
    members.push({ name: `${number}-${i}`, address: `10.0.${i >> 8}.${i & 255}:7946` })
  return encodeSnapshot('kill', members)
}

/** Returns the number of a snapshot, or undefined if the text is not exactly the snapshot for that number. */
export function numberOf(text: string): number | undefined {
  const number = Number(/\["(\d+)","10\.0\.0\.1:/.exec(text)?.[1])
  return text === numberedSnapshot(number) ? number : undefined
}
