/** Gives a release or a commit the options with which it behaves like the working tree. */
import { spawnSync } from 'node:child_process'
import { resolve } from 'node:path'
import { commitOf } from './releases.js'

/**
 * Returns options for the nodes, clients and test networks of a version or commit. Versions 1.5 to 1.8 need `defaults`
 * for today's behaviour. Earlier versions reject that option, and later versions ignore it.
 */
export function optionsFor(revision: string): { readonly defaults?: '1.5' } {
  const args = ['cat-file', '-e', `${commitOf(revision)}:src/base/defaults.ts`]
  return spawnSync('git', args, { cwd: resolve(import.meta.dirname, '..') }).status === 0 ? { defaults: '1.5' } : {}
}
