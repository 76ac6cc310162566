/** Tests, benchmarks and docs call a release by its version. These checks need no git history. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { commitOf, nameOf, RELEASES } from '../../harness/releases.js'
import { projectFiles } from '../support/project-files.js'

const ROOT = new URL('../../', import.meta.url)
const VERSIONS = RELEASES.filter(({ name, commit }) => name !== commit)
/** Benchmark results record the commit on which they were measured, so JSON files and local results are left out. */
const FILES = ['bench', 'docs', 'examples', 'harness', 'src', 'test']
  .flatMap((folder) => projectFiles(folder, ''))
  .concat(readdirSync(ROOT))
  .filter((path) => /\.(md|[cm]?[jt]s)$/.test(path) && !path.startsWith('bench/results/'))

const read = (path: string): string => readFileSync(new URL(path, ROOT), 'utf8')

it('only the list of releases and one table of the manual mention the commit of a version', () => {
  const commits = new RegExp(VERSIONS.map(({ commit }) => commit.slice(0, 7)).join('|'))
  const mentions = FILES.filter((path) => commits.test(path) || commits.test(read(path)))
  expect(mentions).toEqual(['docs/stability.md', 'harness/releases.ts'])
})

it.each(VERSIONS)(
  'version $name and its commit resolve to each other, as the manual lists them',
  ({ name, commit }) => {
    expect(read('docs/stability.md')).toContain(`| ${name} | \`${commit}\` |`)
    expect(commitOf(name)).toBe(commit)
    for (const revision of [name, commit.slice(0, 7), commit.padEnd(40, '0')]) expect(nameOf(revision)).toBe(name)
    expect(nameOf(`${commit}~1`)).toBe(`${commit}~1`)
  },
)

it.each(['HEAD', 'abcdef0'])('the revision %s, which is not a release, stays unchanged', (revision) => {
  expect([commitOf(revision), nameOf(revision)]).toEqual([revision, revision])
})
