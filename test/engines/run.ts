/**
 * `npm run test:engines [-- PART...]` runs the deployment guides on real Docker, Kubernetes and systemd in a QEMU guest.
 * This file does the steps that download something, and then starts `check.ts` without a network.
 *
 * The guest has no outside network, so a minimal image with Node.js 26 stands in for `node:26-slim`. The Compose build
 * uses a reduced `package.json`, and the systemd unit gets an added health port.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { PARTS } from './parts.ts'
import { writeProjects } from './projects.ts'

const parts = process.argv.slice(2)
const unknown = parts.find((name) => !PARTS.has(name))
if (unknown !== undefined) throw new Error(`there is no part '${unknown}'; use ${[...PARTS.keys()].join(', ')}`)
if (process.platform !== 'linux' || process.arch !== 'x64' || process.getuid?.() !== 0)
  throw new Error('this check needs root on Debian for x86-64')
const programs = ['qemu-system-x86_64', 'debootstrap', 'micromamba', 'socat', 'mke2fs', 'ip', 'strip', 'openssl']
const missing = programs.filter((name) => spawnSync('which', [name]).status !== 0)
if (missing.length > 0) throw new Error(`install these programs first: ${missing.join(', ')}`)

const cache = join(homedir(), '.cache/shoal-engines')
mkdirSync(cache, { recursive: true })
execFileSync('bash', [join(import.meta.dirname, 'base-system.sh')], { cwd: cache, stdio: 'inherit' })
process.env['PATH'] = `${cache}/programs/bin:${process.env['PATH']}`

const work = mkdtempSync(join(tmpdir(), 'shoal-engines-'))
console.log(`The logs are in ${work}. commands.log shows the progress.`)
writeProjects(join(work, 'share'))

// The network namespace has only a loopback interface. The PID namespace stops every process when the check exits.
const namespaces = ['--pdeathsig', 'KILL', 'unshare', '--net', '--pid', '--mount-proc', '--kill-child']
const check = [process.execPath, join(import.meta.dirname, 'check.ts'), cache, work, ...parts]
process.exitCode = spawnSync('setpriv', [...namespaces, ...check], { stdio: 'inherit' }).status ?? 1
