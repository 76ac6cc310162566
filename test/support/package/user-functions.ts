/** Finds the places in the public API that take a function, by reading the API report. */
import { readFileSync } from 'node:fs'

const REPORT = readFileSync(new URL('../../api/shoal.api.md', import.meta.url), 'utf8').replace(/^ *\/\/.*\n/gm, '')

/** The names that the entry points have in the report. */
const ENTRY_POINTS = ['shoal', 'http', 'keyed', 'nestjs', 'once', 'socketIo', 'swim', 'testing']

/** Exported types with function members that shoal implements, and the application only calls. */
const IMPLEMENTED_BY_SHOAL = new Set([
  'AlarmContext',
  'CallContext',
  'CallTrace',
  'Client',
  'ContextLike',
  'Gateway',
  'KeyedState',
  'KeyringControl',
  'NodeClock',
  'OutgoingContext',
  'RunCoordinator',
  'Subscription',
  'Worker',
])

const DECLARATIONS = Array.from(
  REPORT.matchAll(/^(interface|class|type|function) (\w+)(.*(?:\n[ }].*)*)/gm),
  ([, kind = '', name = '', text = '']) => ({ kind, name, text }),
)

const wordsOf = (text: string): string[] => text.split(/\W+/)

/** Returns names such as `NodeOptions.authorize` for a property, and `ShoalNode.on` for a function with a callback. */
export function placesThatTakeFunctions(): string[] {
  const exported = new Set(
    ENTRY_POINTS.flatMap((name) =>
      wordsOf(new RegExp(`^declare namespace ${name} {([^}]*)`, 'm').exec(REPORT)?.[1] ?? ''),
    ),
  )
  const functionTypes = new Set<string>()
  const hasFunction = (text: string): boolean =>
    text.includes('=>') || wordsOf(text).some((word) => functionTypes.has(word))
  // An alias can refer to one that follows it.
  for (let round = 0; round < 3; round++)
    for (const { kind, name, text } of DECLARATIONS)
      if (kind === 'type' && !/ extends .* \? |\[\w+ in /.test(text) && hasFunction(text)) functionTypes.add(name)
  const parameters = (text: string): string => /\((.*)\): /s.exec(text)?.[1] ?? ''
  const places = DECLARATIONS.flatMap(({ kind, name, text }) => {
    if (!(exported.has(name) || /Like$|^Selection$|^SchemaProperties$/.test(name)) || IMPLEMENTED_BY_SHOAL.has(name))
      return []
    if (kind === 'type') return []
    if (kind === 'function') return hasFunction(parameters(text)) ? [name] : []
    return Array.from(text.matchAll(/^ {4}(?:readonly )?(\w+)\??([:(<].*(?:\n {4}[ }].*)*)/gm))
      .filter(([, , type = '']) => {
        if (type.startsWith(':')) return hasFunction(type)
        return kind === 'interface' || hasFunction(parameters(type))
      })
      .map(([, member]) => `${name}.${member}`)
  })
  return [...new Set(places)].sort()
}
