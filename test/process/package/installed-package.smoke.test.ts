/** Loads the built package as the programs of users do. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { freePort } from '../../support/network/free-ports.ts'
import { BuiltPackage, type ProgramResult } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

it('can be required where Node.js cannot require ES modules', async () => {
  const source = `for (const name of ['', '/http', '/keyed', '/once', '/swim', '/testing']) require('shoal' + name)
console.log('done')`
  const env = { NODE_OPTIONS: '--no-experimental-require-module' }
  expect(await built.run('cjs', source, { env })).toMatchObject({ code: 0, stdout: 'done\n', stderr: '' })
})

it.each([
  ['cjs', 'require(name)'],
  ['mjs', 'await import(name)'],
] as const)('does not let a %s program load the internal layers', async (format, load) => {
  const source = `for (const name of ['shoal/membership', 'shoal/registry', 'shoal/rpc'])
  try { ${load} } catch (error) { console.log(error.code) }`
  expect(await built.run(format, source)).toMatchObject({
    code: 0,
    stdout: 'ERR_PACKAGE_PATH_NOT_EXPORTED\n'.repeat(3),
  })
})

/**
 * A program written from the documentation of npm's `swim` 0.6. The last host kills itself once both others have
 * announced that they know all members.
 */
const SWIM_PROGRAM = `
const swim = new Swim({ local: { host: hosts[own], meta: { application: 'info' } }, joinTimeout: 60000, interval: 1000 })
swim.on(Swim.EventType.Change, ({ host, state, meta }) => {
  if (swim.members().length === 2 && own !== 2) swim.updateMeta({ knows: 'all' })
  if (host !== hosts[2] || state !== 2) return
  console.log('lost', meta.application)
  swim.leave()
})
swim.on(Swim.EventType.Update, () => {
  const others = swim.members().filter(({ meta }) => meta.knows === 'all')
  if (own === 2 && others.length === 2) process.kill(process.pid, 'SIGKILL')
})
swim.bootstrap(own === 0 ? [] : hosts, (error) => {
  if (error) throw error
})
`

it('runs swim 0.6 programs with only the import changed, and all survivors detect a killed process', async () => {
  const ports = [await freePort(), await freePort(), await freePort()]
  const hosts = JSON.stringify(ports.map((port) => `127.0.0.1:${port}`))
  const run = (own: number, format: 'cjs' | 'mjs', door: string): Promise<ProgramResult> =>
    built.run(format, `${door}\nconst [hosts, own] = [${hosts}, ${own}]${SWIM_PROGRAM}`, { limitMs: 100_000 })
  const results = await Promise.all([
    run(0, 'cjs', "const Swim = require('shoal/swim')"),
    run(1, 'mjs', "import Swim from 'shoal/swim'"),
    run(2, 'mjs', "import Swim from 'shoal/swim'"),
  ])
  const survivor = { code: 0, stdout: 'lost info\n', stderr: '' }
  // Windows has no signals, so a process that kills itself has only an exit code.
  const killed = process.platform === 'win32' ? { code: 1 } : { signal: 'SIGKILL' }
  expect(results).toMatchObject([survivor, survivor, { ...killed, stdout: '', stderr: '' }])
})
