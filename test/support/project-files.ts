/** Lists the files of the repository in the same form on every operating system. */
import { readdirSync } from 'node:fs'

/**
 * Returns the files below `folder` whose names end with `suffix`, sorted and without installed packages. All paths start
 * at the root of the repository and have forward slashes.
 */
export function projectFiles(folder: string, suffix: string): string[] {
  // A recursive listing would follow the link from an example's node_modules back to the repository.
  return readdirSync(new URL(`../../${folder}`, import.meta.url), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules')
    .flatMap((entry) =>
      entry.isDirectory() ? projectFiles(`${folder}/${entry.name}`, suffix) : `${folder}/${entry.name}`,
    )
    .filter((path) => path.endsWith(suffix))
    .sort()
}
