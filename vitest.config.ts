import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { browserScript } from './scripts/plugins/text-imports.ts'
import { resetEnvironment } from './test/support/vitest/environment.ts'
import { fastImports } from './test/support/vitest/fast-imports.ts'
import FileOrder from './test/support/vitest/file-order.ts'
import { FAST, FULL_ONLY } from './test/support/vitest/suites.ts'
import { workerCount } from './test/support/vitest/worker-count.ts'

resetEnvironment()

/** The fast suite: tests in virtual time, and a smoke set with real sockets and processes. */
const config: ViteUserConfig = defineConfig({
  plugins: [browserScript, fastImports],
  test: {
    include: FAST,
    exclude: [FULL_ONLY, '**/node_modules/**'],
    // Files share a process, because starting one for each file takes longer than most tests.
    isolate: false,
    sequence: { sequencer: FileOrder },
    // By default Vitest replaces style sheets with empty ones.
    css: true,
    pool: 'forks',
    // `finished-calls.test.ts` needs this flag from the start, because V8 keeps the decisions that earlier files caused.
    execArgv: ['--no-allocation-site-pretenuring'],
    maxWorkers: workerCount(),
    // These limits only guard against hanging. No test passes or fails by its speed.
    testTimeout: 120_000,
    hookTimeout: 120_000,
    setupFiles: ['./test/support/vitest/capture-warnings.ts'],
    // The reporter `minimal` prints only failing tests, with their output.
    reporters: ['minimal', './test/support/vitest/progress-reporter.ts', './test/support/vitest/plain-reporter.ts'],
  },
})
export default config
