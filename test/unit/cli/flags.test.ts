/** Finds the steps that are easy to forget when a flag is added. `src/cli/README.md` lists the steps. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { rejectLoadOptions } from '../../../src/cli/load/load-options.js'
import { flagOption, suggestFor } from '../../../src/cli/settings.js'
import { entriesOf, helpOf, optionsInHelp } from '../../support/cli/help.js'
import { projectFiles } from '../../support/project-files.js'

/** The options of `shoal bench` that apply without a method. */
const WITHOUT_METHOD = ['--calls', '--join']
/** The global options that a suggested command does not need in order to reach the same cluster. */
const NOT_SUGGESTED = ['--json', '--timeout', '--help', '--version']
/** The placeholders of values that a command reads directly from `parsed`: numbers, and choices such as `<a|b>`. */
const NOT_TEXT = /<(calls|count|ms|percent|pid|seconds|.+\|.+)>/

const keyOf = (flag: string): string => flag.slice(2).replace(/-(.)/g, (_, letter: string) => letter.toUpperCase())

/** The options of all commands, such as `--node <name>`, without the `--help` and `--version` of the parser. */
async function declaredOptions(): Promise<string[]> {
  const options: string[] = []
  for (const usage of entriesOf(await helpOf(), 'Commands'))
    options.push(...entriesOf(await helpOf(usage.split(' ')[0] ?? ''), 'Options'))
  return [...new Set(options)].filter((option) => option.startsWith('--'))
}

it('no flag begins with --no-, which the parser reads as the negation of another flag', async () => {
  const negated = (await declaredOptions()).filter((option) => option.startsWith('--no-'))
  expect(negated, 'choose a name such as --omit-header').toEqual([])
})

it('every switch is read with flagOption, and every text flag with rawOption or rawValues', async () => {
  const source = projectFiles('src/cli', '.ts')
    .map((path) => readFileSync(path, 'utf8'))
    .join('\n')
  const options = (await declaredOptions()).filter((option) => !NOT_TEXT.test(option))
  expect(options).toEqual(expect.arrayContaining(['--keep-old', '--node <name>']))
  const misread = options.filter((option) => {
    const [flag = '', placeholder] = option.split(' ')
    // `resolveSettings` calls `rawOption` through `text` and `textOr`.
    const readers = placeholder === undefined ? ['flagOption'] : ['rawOption', 'rawValues', 'text', 'textOr']
    return !readers.some((reader) => source.includes(`${reader}('${keyOf(flag)}'`))
  })
  expect(misread, 'read the flag as src/cli/README.md says, or add the placeholder of a number to NOT_TEXT').toEqual([])
})

it('flagOption reads a flag that the parser returns as a boolean or as a string', () => {
  const isSet = (keepOld: unknown): boolean => flagOption('keepOld', { keepOld })
  expect([true, 'true', false, 'false', undefined].map(isSet)).toEqual([true, true, false, false, false])
})

it('no command compares a parsed option with a boolean instead of calling flagOption', () => {
  const lines = projectFiles('src/cli', '.ts').flatMap((path) => readFileSync(path, 'utf8').split('\n'))
  expect(lines.filter((line) => /\bparsed\[[^\]]+\] [!=]== (true|false)/.test(line))).toEqual([])
})

it('rejectLoadOptions rejects every option of bench that needs a method', async () => {
  const others = [...optionsInHelp(await helpOf()), ...WITHOUT_METHOD]
  const flags = optionsInHelp(await helpOf('bench')).filter((flag) => !others.includes(flag))
  expect(flags).toContain('--max-p99')
  for (const flag of flags) {
    const fix = `add '${keyOf(flag)}' to rejectLoadOptions, or add ${flag} to WITHOUT_METHOD in this test`
    expect(() => rejectLoadOptions({ [keyOf(flag)]: 1 }), fix).toThrow('needs a method')
  }
})

it('suggestFor passes on every global option that is needed to reach the cluster', async () => {
  const flags = optionsInHelp(await helpOf()).filter((flag) => !NOT_SUGGESTED.includes(flag))
  expect(flags).toContain('--seed')
  for (const flag of flags) expect(suggestFor([flag, 'value'])('members')).toContain(`${flag} `)
})
