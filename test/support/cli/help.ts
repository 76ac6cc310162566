/** Reads the commands and options of the CLI from its help. */
import { runCommand } from '../../../src/cli/command-line.ts'
import { recordingScreen } from './recording-screen.ts'

/** The output of `shoal [command] --help`. */
export async function helpOf(...command: string[]): Promise<string> {
  const screen = recordingScreen()
  await runCommand([...command, '--help'], {}, screen)
  return screen.printed.join('\n')
}

/** The first column of a section of the help. */
export function entriesOf(help: string, title: string): string[] {
  const section = help.split('\n\n').find((text) => text.startsWith(`${title}:\n`)) ?? ''
  return section
    .split('\n')
    .slice(1)
    .map((line) => line.trim().split('  ')[0] ?? '')
}

export const flagsOf = (text: string): string[] => text.match(/--[a-z\d-]+/g) ?? []
export const optionsInHelp = (help: string): string[] => entriesOf(help, 'Options').flatMap(flagsOf)
