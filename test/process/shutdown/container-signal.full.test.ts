/** Tests `closeOnSignal` as PID 1 of a container, where the kernel ignores signals that have no handler. */
import { spawnSync } from 'node:child_process'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

const AS_FIRST = ['unshare', '--user', '--map-root-user', '--pid', '--fork', '--mount-proc']
const [command = '', ...args] = AS_FIRST
const isPossible = spawnSync(command, [...args, 'true']).status === 0
if (!isPossible) process.stderr.write('\n!!! the test in a process namespace is skipped: unshare makes none here\n\n')

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

it.skipIf(!isPossible)(
  'as PID 1, the process exits with the status of the signal even if a timer is still active',
  async () => {
    const { code, stdout } = await built.run(
      'mjs',
      `
import { closeOnSignal, createNode } from 'shoal'
const node = await createNode({ cluster: 'signal', bind: '127.0.0.1:0' })
closeOnSignal(node)
setInterval(() => {}, 1_000)
console.log(process.pid)
process.kill(process.pid, 'SIGTERM')
`,
      { through: AS_FIRST },
    )
    expect({ code, stdout }).toEqual({ code: 143, stdout: '1\n' })
  },
)
