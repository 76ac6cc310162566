/** Reads the encryption keys from the environment, for a node and for the CLI. */
import { invalidOption } from '../../base/errors.ts'
import { splitSeeds } from '../../membership/seeds/seed-list.ts'
import { type Environment, listFrom, settingFrom } from './environment.ts'
import { readSettingFile } from './setting-file.ts'

/**
 * Returns the keys in `SHOAL_KEYS` or in the file `SHOAL_KEYS_FILE`. The list is empty if the variables that are set
 * are all empty. Throws INVALID_OPTION.
 */
export function keysFrom(env: Environment): string[] | undefined {
  const listed = listFrom(env, 'SHOAL_KEYS')
  const path = settingFrom(env, 'SHOAL_KEYS_FILE')
  if (path === undefined) return listed
  if (path === '') return listed ?? []
  // Comments are dropped, and so are brackets, so that the file can be a JSON array, like Serf's keyring file.
  const stored = splitSeeds(readSettingFile('SHOAL_KEYS_FILE', path).replace(/^\s*;.*|#.*|[[\]]/gm, ' '))
  if (stored.length === 0)
    throw invalidOption(`the file '${path}' in SHOAL_KEYS_FILE holds no key: write one key per line, the primary first`)
  // An entrypoint script may have copied the file into the variable.
  if (listed === undefined || listed.length === 0 || listed.join() === stored.join()) return stored
  throw invalidOption('SHOAL_KEYS and the file in SHOAL_KEYS_FILE hold different keys: set only one of the variables')
}
