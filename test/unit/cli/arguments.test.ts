/** Tests how the words of a command line become arguments and options, and the help that the same table yields. */
import { expect, it } from 'vitest'
import { flagOption, numberOption, parseCommandLine, textOption } from '../../../src/cli/arguments.ts'
import { runCommand } from '../../../src/cli/command-line.ts'
import { ALL_OPTIONS } from '../../../src/cli/command-table.ts'
import { VERSION } from '../../../src/node/version.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

const parse = (line: string) => parseCommandLine(line.split(' '), ALL_OPTIONS)

async function outputOf(line: string): Promise<readonly string[]> {
  const screen = recordingScreen()
  await runCommand(line.split(' '), {}, screen)
  return screen.printed
}

it.each([
  ['call a.b --node 007 1e3', ['a.b', '1e3'], { node: ['007'] }],
  ['--node n --json call a.b', ['a.b'], { node: ['n'], json: ['true'] }],
  ['call --json 007', ['007'], { json: ['true'] }],
  ['call --routing-key=-1 --routingKey b', [], { routingKey: ['-1', 'b'] }],
  ['call --seed a --seeds=b', [], { seed: ['a', 'b'] }],
  ['call a.b -- -5 --json --', ['a.b', '-5', '--json', '--'], {}],
])('parses %s', (line, args, parsed) => {
  expect(parse(line)).toEqual({ name: 'call', args, parsed, incomplete: [] })
})

it.each(['--seed', '--seed --json', '--seed -- a', '--seed -', '--seed= a', '--seed a --seed', '--no-seed a'])(
  'the value is missing in %s',
  (line) => {
    expect(parse(line).incomplete).toEqual(['seed'])
  },
)

it.each([
  ['keys', false],
  ['--keep-old', true],
  ['--keep-old=true', true],
  ['--keep-old=false', false],
  ['--keep-old --keep-old', true],
  ['--keep-old --no-keep-old', false],
])('after %s, the switch is %s', (line, isOn) => {
  expect(flagOption('keepOld', parse(line).parsed)).toBe(isOn)
})

it('rejects another value of a switch, and a second value of a text option', () => {
  expect(() => flagOption('force', parse('--force=1').parsed)).toThrow('no value other than true or false')
  expect(() => textOption('node', parse('--node a --node b').parsed)).toThrow('--node takes one value')
})

it('reads a number, and leaves other values as text', () => {
  const lines = ['--rate 1e3', '--rate 5/s', '--rate 1 --rate 2', 'bench']
  expect(lines.map((line) => numberOption('rate', parse(line).parsed))).toEqual([1_000, '5/s', '1,2', undefined])
})

it('prints the version, and the help of a command even if its arguments are invalid', async () => {
  expect(await outputOf('-v')).toEqual([`shoal/${VERSION} ${process.platform}-${process.arch} node-${process.version}`])
  expect(await outputOf('forget --sed --seed -h')).toEqual([expect.stringContaining('$ shoal forget <node>\n')])
})

it('completes the whole name of an option that contains digits', async () => {
  expect(await outputOf('__complete bench --max')).toEqual(['--max-failed', '--max-p99'])
})
