/** Tests when `shoal up` starts a program without a shell around it. */
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { planLaunch } from '../../../src/cli/up/launch.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

it.each([
  ['node web.js --port $PORT', 'exec node web.js --port 3000'],
  ['A=1 B="x y" C= node web.js >log 2>&1', 'A=1 B="x y" C= exec node web.js >log 2>&1'],
  ['cd "my app" && node -e "a(); b()"', 'cd "my app" && exec node -e "a(); b()"'],
  ['exec node web.js', 'exec node web.js'],
])('replaces sh with the program of %s', (line, command) => {
  expect(planLaunch(line, '.', { PORT: '3000' }, 'darwin')).toMatchObject({ command, hasShell: false })
})

it.each([
  'a; b',
  'a | b',
  'a && b',
  'a &',
  '(a)',
  'exit 3',
  '. ./run.sh',
  '! a',
  'A=1',
  'A=1 B=2 ',
  'a "$(b "; c")"',
  'a "',
  `A=\${B:-x y} a`,
  `A="\${B:-"x y"}" a`,
  '2>log A=1 a',
])('leaves %s to sh', (command) => {
  expect(planLaunch(command, '.', {}, 'linux')).toMatchObject({ command, hasShell: true })
})

it('starts a Windows program directly, and leaves batch files and operators to cmd.exe', () => {
  const command = temporaryFile('', 'node.exe')
  for (const name of ['npx.cmd', 'echo.exe']) writeFileSync(join(dirname(command), name), '')
  const plan = (line: string) => planLaunch(line, '.', { Path: `missing;${dirname(command)}`, PORT: '1' }, 'win32')
  expect(plan('A=1 B="x y" node "a & b.js" $PORT')).toMatchObject({
    command,
    args: '"a & b.js" 1',
    hasShell: false,
    env: { A: '1', B: 'x y' },
  })
  expect(plan(`"${command}"`)).toMatchObject({ command, args: '' })
  for (const line of ['npx tsx a.ts', 'node a.js > log', 'node a.js && node b.js', 'node %A%', 'echo a', 'unknown'])
    expect(plan(line)).toEqual({ command: line, hasShell: true, env: expect.anything() })
})
