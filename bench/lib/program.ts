/** Names the programs that suites can bundle and start. `library` is the main entry point of shoal itself. */

export type ProgramName =
  | 'worker'
  | 'sim-worker'
  | 'gateway-worker'
  | 'gateway-routes-worker'
  | 'overload-worker'
  | 'socket-io-worker'
  | 'nestjs-worker'
  | 'keyed-worker'
  | 'durable-worker'
  | 'viewers-worker'
  | 'sizing-worker'
  | 'library'

/** Returns the path of the program's source, relative to the project root. */
export function sourceOf(name: ProgramName): string {
  return name === 'library' ? 'src/index.ts' : `bench/${name}.ts`
}
