/** Finds npm for the scripts that install packages in a fresh clone. */

/**
 * Returns the path of npm's own script, or `undefined` if npm did not start this process. Callers run that script with
 * Node.js, because Windows can start the command `npm` only through a shell.
 */
export function npmScript() {
  // pnpm and Yarn set this variable to their own scripts. The user agent is not reliable, because users can
  // configure it, and npm inherits it when another package manager starts npm.
  const path = process.env['npm_execpath']
  return path?.endsWith('npm-cli.js') ? path : undefined
}
