/** Which services shoal itself provides. Operators cannot drain these: events and the notes of runs would be lost. */

export function isBuiltIn(service: string): boolean {
  return service.startsWith('shoal.')
}
