/** The reference pages list every metric, every command and every option of a command. */
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { INSTRUMENTS, type Instrument, prometheusName } from '../../src/metrics/instruments.ts'
import { entriesOf, flagsOf, helpOf, optionsInHelp } from '../support/cli/help.ts'
import { projectFiles } from '../support/project-files.ts'

const read = (page: string): string => readFileSync(new URL(`../../docs/reference/${page}`, import.meta.url), 'utf8')

/** The options in the first column of the tables of a section. */
const optionsInPage = (section: string): string[] => (section.match(/^\| `--[^|]*/gm) ?? []).flatMap(flagsOf)

/** The metrics that add-ons pass to `node.measure`, as their source code defines them. */
function addOnMetrics(): Instrument[] {
  const definition = /name: '(?<name>shoal\.[\w.]+)',\s*kind: '(?<kind>\w+)'(,\s*unit: '(?<unit>\w+)')?/g
  return projectFiles('src', '.ts')
    .filter((path) => !path.startsWith('src/metrics/'))
    .flatMap((path) => [...readFileSync(path, 'utf8').matchAll(definition)])
    .map(({ groups }) => groups as unknown as Instrument)
}

describe('the metrics reference', () => {
  it('lists exactly the metrics of a node and its add-ons, with both names and the type', () => {
    const rows = read('metrics.md').match(/^\| `\w+`<br>`[\w.]+` \| (counter|gauge|histogram) (?=\|[^|\n]+\|$)/gm) ?? []
    const expected = [...INSTRUMENTS, ...addOnMetrics()].map(
      (each) => `| \`${prometheusName(each)}\`<br>\`${each.name}\` | ${each.kind} `,
    )
    expect([...rows].sort()).toEqual(expected.sort())
  })
})

describe('the CLI reference', () => {
  const page = read('cli.md')
  const sectionOf = (heading: string): string =>
    page.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const nameOf = (usage: string): string => usage.split(' ')[0] ?? ''

  it('has a section for exactly the commands in the help, which begins with their arguments', async () => {
    const headings = page.matchAll(/^### shoal (.*)\n\n(?:`shoal (\1 [^`]+)`)?/gm)
    const documented = Array.from(headings, ([, name, usage]) => usage ?? name)
    expect(documented).toContain('members')
    expect(documented.sort()).toEqual(entriesOf(await helpOf(), 'Commands').sort())
  })

  it('lists exactly the global options, and every environment variable in the help', async () => {
    const [help, section] = [await helpOf(), sectionOf('Global options')]
    expect(optionsInPage(section).sort()).toEqual(optionsInHelp(help).sort())
    expect(new Set(section.match(/SHOAL_\w+/g))).toEqual(new Set(help.match(/SHOAL_\w+/g)))
  })

  it('lists the options of each command in the section of that command', async () => {
    const help = await helpOf()
    const global = optionsInHelp(help)
    for (const usage of entriesOf(help, 'Commands')) {
      const own = optionsInHelp(await helpOf(nameOf(usage))).filter((flag) => !global.includes(flag))
      const heading = `shoal ${nameOf(usage)}`
      const fix = `update the table under '${heading}' in docs/reference/cli.md`
      expect.soft(optionsInPage(sectionOf(heading)).sort(), fix).toEqual(own.sort())
    }
  })
})
