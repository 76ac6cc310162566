/** Finds the steps that are easy to forget when a flag is added. `src/cli/README.md` lists the steps. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { rejectLoadOptions } from '../../../src/cli/load/load-options.js'
import { flagOption, suggestFor } from '../../../src/cli/settings.js'
import { helpOf, optionsInHelp } from '../../support/cli/help.js'
import { projectFiles } from '../../support/project-files.js'

/** The options of `shoal bench` that apply without a method. */
const WITHOUT_METHOD = ['--calls', '--join']
/** The global options that a suggested command does not need in order to reach the same cluster. */
const NOT_SUGGESTED = ['--json', '--timeout', '--help', '--version']

const keyOf = (flag: string): string => flag.slice(2).replace(/-(.)/g, (_, letter: string) => letter.toUpperCase())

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
  for (const flag of flags) expect(() => rejectLoadOptions({ [keyOf(flag)]: 1 }), flag).toThrow('needs a method')
})

it('suggestFor passes on every global option that is needed to reach the cluster', async () => {
  const flags = optionsInHelp(await helpOf()).filter((flag) => !NOT_SUGGESTED.includes(flag))
  expect(flags).toContain('--seed')
  for (const flag of flags) expect(suggestFor([flag, 'value'])('members')).toContain(`${flag} `)
})
