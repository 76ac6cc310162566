/** Names the programs that suites can bundle and start. `library` is the main entry point of shoal itself. */

export type ProgramName =
  | 'node'
  | 'sim'
  | 'gateway'
  | 'gateway-routes'
  | 'overload'
  | 'socket-io'
  | 'nestjs'
  | 'keyed'
  | 'durable'
  | 'viewers'
  | 'sizing'
  | 'library'

/** Returns the path of the program's source, relative to the project root. */
export function sourceOf(name: ProgramName): string {
  return name === 'library' ? 'src/index.ts' : `bench/workers/${name}.ts`
}
