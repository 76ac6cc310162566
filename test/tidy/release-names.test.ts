/** The version and the commit of a release resolve to each other. These checks need no git history. */
import { expect, it } from 'vitest'
import { commitOf, nameOf, RELEASES } from '../../harness/releases.ts'

const VERSIONS = RELEASES.filter(({ name, commit }) => name !== commit)

it.each(VERSIONS)('version $name and its commit resolve to each other', ({ name, commit }) => {
  expect(commitOf(name)).toBe(commit)
  for (const revision of [name, commit.slice(0, 7), commit.padEnd(40, '0')]) expect(nameOf(revision)).toBe(name)
  expect(nameOf(`${commit}~1`)).toBe(`${commit}~1`)
})

it.each(['HEAD', 'abcdef0'])('the revision %s, which is not a release, stays unchanged', (revision) => {
  expect([commitOf(revision), nameOf(revision)]).toEqual([revision, revision])
})
