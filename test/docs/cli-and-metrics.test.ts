/** The reference pages list every metric, every command and every option of a command. */
import { readFileSync } from 'node:fs'
import { describe, expect, it, vi } from 'vitest'
import { runCommand } from '../../src/cli/command-line.js'
import { INSTRUMENTS, type Instrument, prometheusName } from '../../src/metrics/instruments.js'
import { recordingScreen } from '../support/cli/recording-screen.js'
import { projectFiles } from '../support/project-files.js'

const read = (page: string): string => readFileSync(new URL(`../../docs/reference/${page}`, import.meta.url), 'utf8')

/** The output of `shoal [command] --help`. The parser prints it to the console. */
async function helpOf(...command: string[]): Promise<string> {
  const printed: string[] = []
  const spies = (['log', 'info'] as const).map((level) =>
    vi.spyOn(console, level).mockImplementation((text) => void printed.push(text)),
  )
  try {
    await runCommand([...command, '--help'], {}, recordingScreen())
  } finally {
    for (const spy of spies) spy.mockRestore()
  }
  return printed.join('\n')
}

/** The first column of a section of the help. */
function entriesOf(help: string, title: string): string[] {
  const section = help.split('\n\n').find((text) => text.startsWith(`${title}:\n`)) ?? ''
  return section
    .split('\n')
    .slice(1)
    .map((line) => line.trim().split('  ')[0] ?? '')
}

const flagsOf = (text: string): string[] => text.match(/--[a-z-]+/g) ?? []
const optionsInHelp = (help: string): string[] => entriesOf(help, 'Options').flatMap(flagsOf)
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
      expect(optionsInPage(sectionOf(`shoal ${nameOf(usage)}`)).sort(), usage).toEqual(own.sort())
    }
  })
})
