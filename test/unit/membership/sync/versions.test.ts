import { expect, it } from 'vitest'
import { distinctVersions, type Versioned, versionConflict } from '../../../../src/membership/sync/versions.ts'
import { WIRE_STATE } from '../../../../src/membership/wire/messages.ts'

const node = (name: string, vsn: readonly number[], alive = true): Versioned => ({
  name,
  vsn: Uint8Array.from(vsn),
  alive,
})

it('nodes with the same or overlapping versions are compatible', () => {
  expect(versionConflict([node('a', [1, 5, 2, 0, 0, 0]), node('b', [1, 5, 2, 0, 0, 0])])).toBeUndefined()
  expect(versionConflict([node('a', [1, 5, 2, 2, 5, 4]), node('b', [1, 5, 2, 2, 5, 5])])).toBeUndefined()
  expect(versionConflict([])).toBeUndefined()
})

it('a plain node cannot join a serf cluster', () => {
  const conflict = versionConflict([node('s1', [1, 5, 2, 2, 5, 5]), node('me', [1, 5, 2, 0, 0, 0])])
  expect(conflict).toMatch(/'s1'.*delegate.*5.*\[2, 0\]/)
})

it('a node that does not support the delegate version of an agent is refused, and the error names the agent', () => {
  const nodes = [node('s3', [1, 5, 2, 2, 5, 5]), node('new', [1, 5, 2, 2, 4, 4])]
  expect(versionConflict(nodes)).toMatch(/'s3' delegate protocol version 5 is outside \[2, 4\]/)
})

it('a protocol version outside what all alive nodes understand is refused', () => {
  const nodes = [node('a', [1, 5, 2, 0, 0, 0]), node('b', [3, 5, 4, 0, 0, 0])]
  expect(versionConflict(nodes)).toMatch(/'a' protocol version 2 is outside \[3, 5\]/)
  expect(versionConflict([node('a', [1, 5, 2, 0, 0, 0]), node('b', [1, 3, 4, 0, 0, 0])])).toMatch(/'b'.*4.*\[1, 3\]/)
})

it('a third node can cause a conflict in a compatible pair', () => {
  const a = node('a', [1, 3, 3, 0, 0, 0])
  const b = node('b', [1, 5, 3, 0, 0, 0])
  expect(versionConflict([a, b])).toBeUndefined()
  expect(versionConflict([a, b, node('c', [1, 2, 2, 0, 0, 0])])).toMatch(/\[1, 2\]/)
})

it('dead members do not narrow the version range, but must be within it', () => {
  const alive = node('a', [1, 5, 2, 2, 5, 4])
  expect(versionConflict([alive, node('gone', [4, 5, 4, 4, 4, 4], false)])).toBeUndefined()
  expect(versionConflict([alive, node('gone', [1, 5, 2, 0, 0, 0], false)])).toMatch(/'gone' delegate/)
})

it('records without versions are ignored', () => {
  expect(versionConflict([node('a', [1, 5, 2, 2, 5, 4]), node('old', [])])).toBeUndefined()
})

it('nodes with the same versions count once, and as alive if one of them is', () => {
  const vsn = Uint8Array.of(1, 5, 2, 0, 0, 0)
  const other = Uint8Array.of(1, 5, 2, 2, 5, 4)
  const rows = Object.values(WIRE_STATE).map((state) => ({ name: `row-${state}`, vsn, state }))
  const areAlive = rows.map((row) => distinctVersions([row], [])[0]?.alive)
  expect(areAlive).toEqual([true, false, false, false])
  const members = [{ name: 'member', vsn: other, state: 'dead' } as const]
  expect(distinctVersions(rows.toReversed(), members)).toEqual([
    { name: rows.at(-1)?.name, vsn, alive: true },
    { name: 'member', vsn: other, alive: false },
  ])
})
