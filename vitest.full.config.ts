import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from 'vitest/config'
import { browserScript } from './scripts/plugins/text-imports.ts'
import { resetEnvironment } from './test/support/vitest/environment.ts'
import { fastImports } from './test/support/vitest/fast-imports.ts'
import FileOrder from './test/support/vitest/file-order.ts'
import {
  ALONE,
  FIXED_SIZE,
  FULL_ONLY,
  ISOLATED,
  LONG_VIRTUAL_TIME,
  MOSTLY_WAITING,
  REAL_TIME,
  RELEASE_ONLY,
  SMOKE,
} from './test/support/vitest/suites.ts'

resetEnvironment()

const IS_RELEASE = process.env['npm_lifecycle_event'] === 'test:release' || process.env['RELEASE_SUITE'] === '1'

/** Defines a group of files. The groups run one after the other, so that none of them disturbs another. */
function group(groupOrder: number, test: TestProjectInlineConfiguration['test'] = {}): TestProjectInlineConfiguration {
  const exclude = [...(test.exclude ?? []), ...(IS_RELEASE ? [] : [RELEASE_ONLY, ...FIXED_SIZE]), '**/node_modules/**']
  return { extends: true, test: { ...test, exclude, sequence: { groupOrder } } }
}

/** The full suite: everything that the fast suite leaves out. Some files need root, `serf` or Chromium. */
const config: ViteUserConfig = defineConfig({
  plugins: [browserScript, fastImports],
  test: {
    // The numbers of workers are meant for two cores. A group whose files often wait has more workers than that.
    projects: [
      group(1, {
        name: 'real-time',
        include: REAL_TIME,
        exclude: [FULL_ONLY, SMOKE, ISOLATED],
        isolate: false,
        maxWorkers: 3,
      }),
      // The optimizing compilers would change the stack usage of code at a moment that depends on the machine's load.
      group(2, { name: 'isolated', include: [ISOLATED], maxWorkers: 3, execArgv: ['--no-opt', '--no-maglev'] }),
      group(3, { name: 'virtual-time', include: LONG_VIRTUAL_TIME, isolate: false, maxWorkers: 2 }),
      group(4, { name: 'waiting', include: [MOSTLY_WAITING], maxWorkers: 7 }),
      group(5, {
        name: 'clusters',
        include: [FULL_ONLY],
        exclude: [...LONG_VIRTUAL_TIME, MOSTLY_WAITING, ALONE],
        maxWorkers: 3,
      }),
      group(6, { name: 'alone', include: [ALONE], maxWorkers: 1 }),
    ],
    env: { FULL_SUITE: '1', RELEASE_SUITE: IS_RELEASE ? '1' : '0' },
    sequence: { sequencer: FileOrder },
    // By default Vitest replaces style sheets with empty ones.
    css: true,
    pool: 'forks',
    testTimeout: 600_000,
    hookTimeout: 300_000,
    reporters: ['default', './test/support/vitest/plain-reporter.ts'],
  },
})
export default config
