/** The files of the quick start import each other, so they are compiled and run here as one project. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify, stripVTControlCharacters } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { recipeText } from '../../support/docs/recipe.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const children: ChildProcess[] = []
let built: BuiltPackage
let project = ''
/** These ports replace the ports on the page. */
let ports: readonly [string, string]

function start(...args: string[]): { readonly child: ChildProcess; printed(text: string): Promise<unknown> } {
  const child = spawn(process.execPath, args, { cwd: project })
  children.push(child)
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)))
  const printed = (text: string) => until(text, () => output.includes(text), { within: 60_000, show: () => output })
  return { child, printed }
}

beforeAll(async () => {
  built = await BuiltPackage.make()
  project = built.folder
  ports = [String(await freePort()), String(await freePort())]
  const page = await readFile(join(ROOT, 'docs/guide/getting-started.md'), 'utf8')
  for (const [, name = '', code = ''] of page.matchAll(/^```(?:ts|typescript)\n\/\/ (\w+\.ts)\n(.*?)^```/gms)) {
    const withPorts = code.replace(/794[67]/g, (port) => (port === '7946' ? ports[0] : ports[1]))
    await writeFile(join(project, name), withPorts.replace('setTimeout(500)', 'setTimeout(50)'))
  }
  const compilerOptions = {
    allowImportingTsExtensions: true,
    typeRoots: [join(ROOT, 'node_modules/@types')],
  }
  const tsconfig = {
    extends: join(ROOT, 'tsconfig.json'),
    compilerOptions: { ...compilerOptions, isolatedDeclarations: false, declaration: false },
    include: [],
    files: ['contract.ts', 'server.ts', 'caller.ts', 'cart.ts'],
  }
  await writeFile(join(project, 'tsconfig.json'), JSON.stringify(tsconfig))
  await writeFile(join(project, 'package.json'), '{ "type": "module" }')
})

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await built?.remove()
})

it('the files of the quick start compile against the public types', async () => {
  const result = await promisify(execFile)('npx', ['tsc', '-p', project], { cwd: ROOT }).catch((error) => error)
  expect({ code: result.code ?? 0, errors: result.stdout }).toEqual({ code: 0, errors: '' })
})

it('the caller of the quick start finishes without an error when a server is killed', async () => {
  const [killed, survivor] = [start('server.ts', ports[0]), start('server.ts', ports[1])]
  await Promise.all([killed.printed('is ready'), survivor.printed('is ready')])
  const caller = start('caller.ts')
  await caller.printed(`from users-${ports[0]}`)
  killed.child.kill('SIGKILL')
  await caller.printed(`User 60 from users-${ports[1]}`)
  expect(await until('the caller exits', () => caller.child.exitCode ?? undefined)).toBe(0)
})

it('the cart of the quick start survives a restart, and prints what the page shows', async () => {
  let output = ''
  for (const item of ['kettle', 'teapot']) {
    const { stdout, stderr } = await promisify(execFile)(process.execPath, ['cart.ts', item], { cwd: project })
    output += stdout + stderr
  }
  expect(stripVTControlCharacters(output)).toBe(recipeText('getting-started', "{ items: [ 'kettle' ] }"))
})
