/**
 * Gives a build the options with which its nodes, clients and test networks behave like those of the working tree.
 * Versions 1.5 to 1.8 need `defaults` for that. Earlier versions reject the option, and later versions ignore it.
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { commitOf } from './releases.js'

export interface BuildOptions {
  readonly defaults?: '1.5'
}

/** Only the builds that need `defaults` have this file. */
const MARKER = 'src/base/defaults.ts'
const ROOT = resolve(import.meta.dirname, '..')

/** Returns the options for a version or a commit. */
export function optionsFor(revision: string): BuildOptions {
  const { status } = spawnSync('git', ['cat-file', '-e', `${commitOf(revision)}:${MARKER}`], { cwd: ROOT })
  return status === 0 ? { defaults: '1.5' } : {}
}

export function optionsForCheckout(folder: string): BuildOptions {
  return existsSync(join(folder, MARKER)) ? { defaults: '1.5' } : {}
}
