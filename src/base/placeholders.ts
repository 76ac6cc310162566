/** Recognizes settings that a shell, a template or a program should have replaced with a real value, but did not. */

/** Matches `${NAME}`, `$(NAME)`, `#{NAME}`, `{{ name }}`, `$NAME`, `%NAME%` and `<name>`. */
const VARIABLE = /\$[{(]|#\{|\{\{|(?<![a-zA-Z\d])\$[a-zA-Z_]|%[a-zA-Z_]\w*%|<[^<>]+>/
/** What JavaScript makes of a missing value, or of an object, inside a string. */
const MISSING_VALUE = /^(?:undefined|null|\[object \w+\])$/

/** Returns the rest of a sentence that begins with the setting and its value, or undefined for any ordinary text. */
export function placeholderProblem(text: string): string | undefined {
  if (VARIABLE.test(text)) return 'contains a variable or placeholder that was not replaced with its value'
  if (MISSING_VALUE.test(text)) return 'comes from a variable that is not set or is not a string'
  return undefined
}
