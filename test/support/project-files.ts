/** Lists the files of the repository in the same form on every operating system. */
import { readdirSync } from 'node:fs'
import { sep } from 'node:path'

/**
 * Returns the files below `folder` whose names end with `suffix`, sorted and without installed packages. All paths start
 * at the root of the repository and have forward slashes.
 */
export function projectFiles(folder: string, suffix: string): string[] {
  return readdirSync(new URL(`../../${folder}`, import.meta.url), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith(suffix) && !path.includes('node_modules'))
    .map((path) => `${folder}/${path.replaceAll(sep, '/')}`)
    .sort()
}
