import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from 'vitest/config'
import FileOrder from './test/support/file-order.js'
import { FULL_ONLY, ISOLATED, LONG_VIRTUAL_TIME, MOSTLY_WAITING, REAL_TIME, SMOKE } from './test/support/suites.js'

/** Defines a group of files. The groups run one after the other, so that none of them disturbs another. */
function group(groupOrder: number, test: TestProjectInlineConfiguration['test'] = {}): TestProjectInlineConfiguration {
  const exclude = [...(test.exclude ?? []), '**/node_modules/**']
  return { extends: true, test: { ...test, exclude, sequence: { groupOrder } } }
}

/** The full suite: everything that the fast suite leaves out. Some files need root, `serf` or Chromium. */
const config: ViteUserConfig = defineConfig({
  test: {
    projects: [
      // There is one more worker than the two cores that this is meant for, because many of these files wait for I/O.
      group(1, {
        name: 'real-time',
        include: REAL_TIME,
        exclude: [FULL_ONLY, ...SMOKE, ...ISOLATED],
        isolate: false,
        maxWorkers: 3,
      }),
      group(2, { name: 'isolated', include: ISOLATED, maxWorkers: 3 }),
      group(3, { name: 'virtual-time', include: LONG_VIRTUAL_TIME, isolate: false, maxWorkers: 2 }),
      group(4, { name: 'waiting', include: MOSTLY_WAITING, maxWorkers: 3 }),
      // These files start whole clusters of processes, so each of them gets the machine to itself.
      group(5, {
        name: 'clusters',
        include: [FULL_ONLY],
        exclude: [...LONG_VIRTUAL_TIME, ...MOSTLY_WAITING],
        maxWorkers: 1,
      }),
    ],
    env: { FULL_SUITE: '1' },
    sequence: { sequencer: FileOrder },
    // By default Vitest replaces style sheets with empty ones.
    css: true,
    pool: 'forks',
    testTimeout: 600_000,
    hookTimeout: 120_000,
    reporters: ['default', './test/support/plain-reporter.ts'],
  },
})
export default config
