/**
 * `npm test`, the demo and the benchmarks must run on macOS and Windows too. This test searches their code, and all
 * support code that they import, for the usual assumptions that hold only on Linux.
 */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { projectFiles } from '../support/project-files.ts'
import { FAST, FULL_ONLY } from '../support/vitest/suites.ts'
import { parseImports } from './checks.ts'

/** Each rule has a pattern, a line that the pattern must find, and the portable alternative. */
const RULES = {
  signal: [/'SIG(STOP|CONT)'|\b(kill|signal)\(.*'SIG(?!KILL)/, "child.kill('SIGTERM')", 'send a request'],
  'Unix path': [/['`]\/(proc\b|dev\/null)|(Sync|File|mkdtemp)\(['`]\/\w/, "readFileSync('/tmp/a')", 'use node:os'],
  'Unix command': [
    /\b(spawn|execFile)(Sync)?\('(sh|bash|env|ps|kill|ls|cat|rm|cp|npm|npx|taskset|unshare)'|\['(sh|bash|taskset)', '|\['env', '\w+=/,
    "spawn('sh', ['-c', line])",
    'start process.execPath',
  ],
  'symbolic link': [/\bsymlink(Sync)?\((?!.*'junction')/, 'await symlink(a, b)', "pass the type 'junction'"],
  'file mode': [/\bchmod(Sync)?\(|\.mode & /, 'chmodSync(file, 0o600)', 'move the test to the full suite'],
  'path separator': [/\breaddir(Sync)?\(.*recursive/, 'readdirSync(a, { recursive: true })', 'use projectFiles()'],
  'URL as a path': [/import\.meta\.url\)\.pathname/, "new URL('a', import.meta.url).pathname", 'use fileURLToPath()'],
  'loopback address': [/(\bbind: |\.(listen|bind)\(.*)['`]127\.(?!0\.0\.1\b)/, "bind: '127.0.0.2:0'", 'use 127.0.0.1'],
} as const satisfies Record<string, readonly [pattern: RegExp, example: string, fix: string]>

type Rule = keyof typeof RULES

/** These files break a rule only in code that they skip on other systems, or handle the difference themselves. */
const EXCEPTIONS: Readonly<Record<string, readonly Rule[]>> = {
  'bench/lib/member-peers.ts': ['signal'],
  'bench/lib/pinning.ts': ['Unix path', 'Unix command'],
  'bench/suites/starts.ts': ['Unix command'],
  'harness/cgroup.ts': ['Unix path', 'Unix command'],
  'harness/switched-hosts.ts': ['Unix path', 'Unix command'],
  'test/support/observability/container.ts': ['Unix path'],
}

const THIS_FILE = 'test/tidy/portability.test.ts'
const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

/** Returns the files that a pattern of `suites.ts` selects. Such a pattern has only braces, `**` and `*`. */
function filesOf(pattern: string, files: readonly string[]): string[] {
  const source = pattern
    .replaceAll('.', '\\.')
    .replace(/\{(.*?)\}/g, (_, names: string) => `(${names.replaceAll(',', '|')})`)
    .replace(/\*\*\/|\*/g, (stars) => (stars === '*' ? '[^/]*' : '(.*/)?'))
  const regex = new RegExp(`^${source}$`)
  return files.filter((path) => regex.test(path))
}

function portableFiles(): Set<string> {
  const all = new Set(['bench', 'examples', 'harness', 'test'].flatMap((folder) => projectFiles(folder, '.ts')))
  const fullOnly = new Set(filesOf(FULL_ONLY, [...all]))
  const entries = [...FAST, 'bench/*.ts', 'bench/workers/*.ts', 'examples/{auction,demo}/*.ts'].flatMap((pattern) =>
    filesOf(pattern, [...all]),
  )
  const files = new Set(entries.filter((path) => !fullOnly.has(path) && path !== THIS_FILE))
  // Iterating over a set also visits the entries that are added meanwhile.
  for (const path of files) {
    for (const { file = '' } of parseImports(path, read(path)).imports) if (all.has(file)) files.add(file)
  }
  return files
}

it.each(Object.entries(RULES))("the rule '%s' finds its example", (_rule, [pattern, example]) => {
  expect(example).toMatch(pattern)
})

it('the fast suite, the demo and the benchmarks do not assume Linux', () => {
  const findings = [...portableFiles()].flatMap((path) => {
    const lines = read(path).split('\n')
    return Object.entries(RULES).flatMap(([rule, [pattern, , fix]]) => {
      const index = lines.findIndex((line) => pattern.test(line) && !/^\s*(\/\/|\/?\*)/.test(line))
      return index < 0 ? [] : [{ path, rule: rule as Rule, text: `${path}:${index + 1} ${rule}: ${fix}` }]
    })
  })
  const unexpected = findings.filter(({ path, rule }) => !EXCEPTIONS[path]?.includes(rule))
  expect(unexpected.map(({ text }) => text)).toEqual([])
  expect(findings, 'an exception is no longer needed').toHaveLength(Object.values(EXCEPTIONS).flat().length)
})

it('the scripts of package.json need no POSIX shell', () => {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> }
  const posix = /(^|&& )(\w+=|(rm|cp|mv|mkdir|cat|sh|bash|env) |\.\/)|['$;`]/
  expect(Object.values(scripts).filter((script) => posix.test(script.replace(/".*?"/g, '')))).toEqual([])
})
