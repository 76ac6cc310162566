/** Finds the steps that are easy to forget when a flag is added. `src/cli/README.md` lists the steps. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { keyOf } from '../../../src/cli/arguments.ts'
import { rejectLoadOptions } from '../../../src/cli/load/load-options.ts'
import { suggestFor } from '../../../src/cli/settings.ts'
import { entriesOf, helpOf, optionsInHelp } from '../../support/cli/help.ts'
import { projectFiles } from '../../support/project-files.ts'

/** The options of `shoal bench` that apply without a method. */
const WITHOUT_METHOD = ['--calls', '--join']
/** The global options that a suggested command does not need in order to reach the same cluster. */
const NOT_SUGGESTED = ['--json', '--timeout', '--help', '--version']
/** The placeholders of values that have their own parser: numbers, and choices such as `<a|b>`. */
const NOT_TEXT = /<(calls|count|ms|percent|pid|seconds|.+\|.+)>/

/** The options of all commands, such as `--node <name>`, without the `--help` and `--version`. */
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

it('every switch is read with flagOption, and every text flag with textOption or as a list', async () => {
  const source = projectFiles('src/cli', '.ts')
    .map((path) => readFileSync(path, 'utf8'))
    .join('\n')
  const options = (await declaredOptions()).filter((option) => !NOT_TEXT.test(option))
  expect(options).toEqual(expect.arrayContaining(['--keep-old', '--node <name>']))
  const misread = options.filter((option) => {
    const [flag = '', placeholder] = option.split(' ')
    const key = keyOf(flag)
    if (placeholder === undefined) return !source.includes(`flagOption('${key}'`)
    // `resolveSettings` calls `textOption` through `text` and `textOr`.
    const readers = [`textOption('${key}'`, `text('${key}'`, `textOr('${key}'`, `parsed['${key}']`]
    return !readers.some((reader) => source.includes(reader))
  })
  expect(misread, 'read the flag as src/cli/README.md says, or add the placeholder of a number to NOT_TEXT').toEqual([])
})

it('rejectLoadOptions rejects every option of bench that needs a method', async () => {
  const others = [...optionsInHelp(await helpOf()), ...WITHOUT_METHOD]
  const flags = optionsInHelp(await helpOf('bench')).filter((flag) => !others.includes(flag))
  expect(flags).toContain('--max-p99')
  for (const flag of flags) {
    const fix = `add '${keyOf(flag)}' to rejectLoadOptions, or add ${flag} to WITHOUT_METHOD in this test`
    expect(() => rejectLoadOptions({ [keyOf(flag)]: ['1'] }), fix).toThrow('needs a method')
  }
})

it('suggestFor passes on every global option that is needed to reach the cluster', async () => {
  const flags = optionsInHelp(await helpOf()).filter((flag) => !NOT_SUGGESTED.includes(flag))
  expect(flags).toContain('--seed')
  for (const flag of flags) expect(suggestFor({ [keyOf(flag)]: ['value'] })('members')).toContain(`${flag} `)
})
