/** Assembles the projects that the guest deploys, from the code blocks of the guides and from `examples/deploy`. */
import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { transformSync } from 'esbuild'

const ROOT = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')

function firstBlock(guide: string, language: string): string {
  const code = read(`docs/guide/${guide}`).split(`\`\`\`${language}\n`)[1]?.split('```')[0]
  assert(code, `${guide} has no ${language} block`)
  return code
}

/** Writes `shop` (a user's project), `repository` (for Compose) and `base-image`, and packs them as `projects.tar`. */
export function writeProjects(folder: string): void {
  const write = (path: string, content: string): void => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), content)
  }
  const run = (path: string, command: string): unknown => execSync(command, { cwd: join(folder, path), stdio: 'pipe' })

  // The handler takes 200 ms here, so that calls are in flight whenever a server stops.
  const slowHandler = 'greet: (name) => new Promise((resolve) => setTimeout(resolve, 200, $1))'
  const server = firstBlock('before-production.md', 'ts').replace(/greet: \(name\) => (`.*`)/, slowHandler)
  assert(server.includes('setTimeout'), 'the handler in before-production.md has changed')
  write('shop/server.ts', server)
  write('shop/server.js', transformSync(server, { loader: 'ts' }).code)
  write('shop/load.ts', read('test/engines/load.ts').replace('../../src/index.ts', 'shoal'))
  write('shop/Dockerfile', firstBlock('kubernetes.md', 'dockerfile'))
  write('shop/.dockerignore', 'node_modules')
  write('shop/shop.service', firstBlock('deployment.md', 'ini'))
  write('shop/package.json', JSON.stringify({ name: 'shop', type: 'module' }))
  run('shop', `npm pack --ignore-scripts '${ROOT}'`)

  // Installing all development tools would take too long in the guest, so keep only those that the example uses.
  const manifest = JSON.parse(read('package.json'))
  const { esbuild, zod } = manifest.devDependencies
  write('repository/package.json', JSON.stringify({ ...manifest, overrides: {}, devDependencies: { esbuild, zod } }))
  for (const path of ['src', 'examples/deploy', 'tsconfig.json'])
    cpSync(join(ROOT, path), join(folder, 'repository', path), { recursive: true })

  // In the guest, `npm ci` works offline from a cache in the base image. For that, lock files must have the URLs.
  const lock = 'npm install --package-lock-only --omit-lockfile-registry-resolved=false --ignore-scripts --no-audit'
  const fillCache = 'npm ci --include=dev --ignore-scripts --no-audit --no-update-notifier --cache ../base-image/npm'
  write('base-image/Dockerfile', 'FROM node-base\nCOPY npm /root/.npm\n')
  run('shop', `${lock} ./shoal-*.tgz && ${fillCache} && cp -r node_modules/shoal/examples/deploy/kubernetes ../k8s`)
  run('repository', `${lock} && ${fillCache} && rm -r node_modules`)
  run('.', 'tar -cf projects.tar shop repository base-image')
}
