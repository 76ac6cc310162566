/** The encodings of the files from which commands and nodes read their settings. */
import { X509Certificate } from 'node:crypto'
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { systemRuntime } from '../../../src/base/runtime.ts'
import { runCommand } from '../../../src/cli/command-line.ts'
import { createClient } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

const KEY = Buffer.alloc(32, 7).toString('base64')
const authority = new CertificateAuthority()
const tlsOf = (name: string) => ({ ...authority.issue({ names: [name] }), ca: authority.ca })
const cluster = new CliCluster()
afterEach(() => cluster.close())

type Encode = (text: string) => string | Buffer

interface SettingFile {
  readonly name: string
  /** Its text includes a letter that Latin-1 and UTF-8 encode differently. */
  readonly text: string
  /** Resolves if the content of the file took effect, and otherwise rejects with the error that a user sees. */
  readonly use: (file: string) => Promise<void>
}

async function outputOf(words: readonly string[], env: Record<string, string | undefined> = {}): Promise<string> {
  const { code, out, err } = await cluster.shoal(words, env)
  if (code !== 0) throw new Error(err)
  return out
}

/** Starts a node that takes its protection from variables, and calls it from a client with these options. */
async function callNode(env: Record<string, string>, options: object): Promise<void> {
  const node = await startNode({ cluster: 'shop', name: 'api', bind: '127.0.0.1:0' }, systemRuntime, env)
  onTestFinished(() => node.close())
  await node.provide('users', { get: () => 'Ada' })
  await using client = await createClient({ cluster: 'shop', name: 'web', seeds: [node.address], ...options })
  expect(await client.stub<{ get(): string }>('users', { timeout: 20_000 }).get()).toBe('Ada')
}

const PARTS = ['cert', 'key', 'ca'] as const
const [api, ops] = [tlsOf('api'), tlsOf('ops')]
const variableOf = (part: string): string => `SHOAL_TLS_${part.toUpperCase()}_FILE`
const optionOf = (part: string): string => (part === 'key' ? '--cert-key' : `--${part}`)

const FILES: readonly SettingFile[] = [
  {
    name: 'the --env file',
    text: 'SHOAL_CLUSTER=shop\n# café\n',
    async use(file) {
      await cluster.start('api')
      expect(await outputOf(['members', '--env', file], { SHOAL_CLUSTER: undefined })).toMatch(/^api +/m)
    },
  },
  {
    name: 'a Procfile',
    text: 'web: echo café\n',
    async use(file) {
      const screen = recordingScreen()
      await runCommand(['up', file], { PATH: process.env['PATH'], SHOAL_CLUSTER: `files-${process.pid}` }, screen)
      expect(screen.printed).toEqual(['web | café'])
    },
  },
  {
    name: 'the data file of a load test',
    text: '["café"]\n',
    async use(file) {
      const received = new Set<string>()
      await (await cluster.start('api')).provide('users', { get: (id: string) => void received.add(id) })
      await outputOf(['bench', 'users.get', '--force', '--rate', '20', '--duration', '0.1', '--file', file])
      expect([...received]).toEqual(['café'])
    },
  },
  {
    name: 'SHOAL_KEYS_FILE',
    text: `${KEY}\n# café\n`,
    use: (file) => callNode({ SHOAL_KEYS_FILE: file }, { keys: [KEY] }),
  },
  ...PARTS.map((part) => ({
    name: variableOf(part),
    text: `${api[part]}café\n`,
    use(file: string) {
      const files = PARTS.map((each) => [variableOf(each), each === part ? file : temporaryFile(api[each])])
      return callNode(Object.fromEntries(files), { rpc: { tls: tlsOf('web') } })
    },
  })),
  ...PARTS.map((part) => ({
    name: `the ${optionOf(part)} file`,
    text: `${ops[part]}café\n`,
    async use(file: string) {
      await (await cluster.start('api', { rpc: { tls: api } })).provide('users', { get: () => 'Ada' })
      const files = PARTS.flatMap((each) => [optionOf(each), each === part ? file : temporaryFile(ops[each])])
      expect(await outputOf(['call', 'users.get', '--name', 'ops', ...files])).toBe('"Ada"')
    },
  })),
]

describe.skipIf(process.platform === 'win32').each(FILES)('$name', ({ text, use }) => {
  it.each<[string, Encode]>([
    ['a byte order mark', (plain) => `\uFEFF${plain}`],
    ['CRLF', (plain) => plain.replaceAll('\n', '\r\n')],
  ])('works in UTF-8 with %s', (_encoding, encode) => use(temporaryFile(encode(text))))

  it.each<[string, Encode]>([
    ['UTF-16 with a byte order mark', (plain) => Buffer.from(`\uFEFF${plain}`, 'utf16le')],
    // Without letters beyond ASCII, these bytes are valid UTF-8.
    ['UTF-16 without a byte order mark', (plain) => Buffer.from(plain.replace('é', 'e'), 'utf16le')],
    ['big-endian UTF-16', (plain) => Buffer.from(`\uFEFF${plain}`, 'utf16le').swap16()],
    ['Latin-1', (plain) => Buffer.from(plain, 'latin1')],
    ['DER', () => new X509Certificate(api.cert).raw],
  ])('is refused in %s, with the advice to save it as UTF-8', async (_encoding, encode) => {
    await expect(use(temporaryFile(encode(text)))).rejects.toThrow(/is not (valid UTF-8|UTF-8 text): save .* as UTF-8/)
  })
})
