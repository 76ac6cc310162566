/** Runs the examples of the CLI reference, exactly as written, against a cluster like the one that it describes. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, type NodeOptions } from '../../../src/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { eventually, OPERATOR_TOKEN, runCli } from '../../support/cli/run-cli.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const PAGE = 'docs/reference/cli.md'

/** Returns the arguments of each command line on the page, as a shell would pass them. */
async function commands(): Promise<string[][]> {
  const text = await readFile(PAGE, 'utf8')
  return Array.from(text.matchAll(/(?<=^|^\| `)npx shoal [^`\n]+/gm), ([line]) => {
    const words = line.matchAll(/(['"])(.*?)\1|(\S+)/g)
    return Array.from(words, ([, , quoted, bare = '']) => quoted ?? bare).slice(2)
  })
}

/** Runs a command and returns its output. Long-running commands are interrupted once they have started. */
async function run(words: readonly string[], seed: string): Promise<readonly string[]> {
  const screen = recordingScreen()
  const running = runCli(
    words,
    { SHOAL_SEEDS: seed, SHOAL_CLUSTER: 'shop', SHOAL_OPERATOR_TOKENS: OPERATOR_TOKEN },
    screen,
  )
  if (['listen', 'watch', 'ui'].includes(words[0] ?? '')) {
    await until('the command has started', () => screen.notes.length > 0)
    screen.interrupt()
  }
  await running
  return screen.printed
}

async function withNode(options: NodeOptions, use: (seed: string) => Promise<void>): Promise<void> {
  const node = await createNode({ cluster: 'shop', name: 'api-1', bind: '127.0.0.1:0', ...options })
  try {
    await node.provide('users', { get: (id: string) => ({ id }) })
    await node.subscribe('orders.placed', () => {})
    await use(node.address)
  } finally {
    await node.close()
  }
}

it('each example runs and prints the documented result', () =>
  withNode({ operators: { tokens: [OPERATOR_TOKEN] } }, async (seed) => {
    const simple = (await commands()).filter((words) => !words.includes('--cert'))
    const names = ['doctor', 'ui', 'top', 'members', 'services', 'call', 'drain', 'resume', 'publish', 'listen']
    expect(simple.map(([name]) => name)).toEqual(names)
    const printed = new Map<string | undefined, readonly string[]>()
    const [doctor = [], ...others] = simple
    await eventually(() => run(doctor, seed))
    const withoutExample = [['runs'], ['watch'], ['bench']]
    for (const words of [...others, ...withoutExample]) printed.set(words[0], await run(words, seed))
    expect(printed.get('call')).toEqual(['{"id":"42"}'])
    for (const name of ['members', 'services', 'top', 'bench']) expect(printed.get(name)?.[1]).toContain('api-1')
  }))

it('top shows stats only to the operator whose certificate the authorize hook accepts', async () => {
  const authority = new CertificateAuthority()
  const [api, ops, guest] = ['api-1', 'ops', 'guest'].map((name) => authority.issue({ names: [name] }))
  const folder = temporaryFolder()
  const files = { 'ops.pem': ops?.cert, 'ops-key.pem': ops?.key, 'ca.pem': authority.ca }
  const others = { 'guest.pem': guest?.cert, 'guest-key.pem': guest?.key }
  const authorize: NodeOptions['authorize'] = ({ service, caller }) =>
    service !== 'shoal.node' || (caller.verified && caller.node === 'ops')
  for (const [name, text = ''] of Object.entries({ ...files, ...others })) await writeFile(join(folder, name), text)
  const tls = { cert: api?.cert ?? '', key: api?.key ?? '', ca: authority.ca }
  await withNode({ authorize, rpc: { tls } }, async (seed) => {
    const words = (await commands()).find((each) => each.includes('--cert')) ?? []
    const inFolder = words.map((word) => (word.endsWith('.pem') ? join(folder, word) : word))
    await eventually(async () => {
      expect((await run(inFolder, seed))[1]).toMatch(/^api-1 +alive +\d/)
    })
    await eventually(async () => {
      const asked = recordingScreen()
      await runCli(['doctor'], { SHOAL_SEEDS: seed, SHOAL_CLUSTER: 'shop' }, asked)
      expect(asked.printed).toContainEqual(expect.stringMatching(/^ok +calls +not checked: .*certificate/))
    })
    const asGuest = inFolder.map((word) => word.replace(/ops(?=$|\.pem|-key\.pem)/, 'guest'))
    await eventually(async () => {
      expect((await run(asGuest, seed))[1]).toMatch(/^api-1 +refuses/)
    })
  })
})
