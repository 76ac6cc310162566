/**
 * Removes the variables of the developer's shell that would change the tests. Workers and the processes that they start
 * inherit the result.
 */
export function resetEnvironment(): void {
  for (const name of Object.keys(process.env)) if (/^SHOAL_/i.test(name)) delete process.env[name]
  process.env['NODE_ENV'] = 'test'
}
