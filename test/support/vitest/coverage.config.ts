/** `npm run test:coverage`: the fast suite and the integration tests. Code that runs in a child process is not counted. */
import { mergeConfig, type ViteUserConfig } from 'vitest/config'
import fast from '../../../vitest.config.ts'
import { ISOLATED } from './suites.ts'

const config: ViteUserConfig = mergeConfig(fast, {
  test: {
    include: ['test/integration/**/*.test.ts'],
    exclude: [ISOLATED, 'bench/**', 'test/{docs,process,tidy}/**'],
    testTimeout: 600_000,
    coverage: {
      enabled: true,
      include: ['src/**/*.ts'],
      reporter: ['text-summary', 'html', 'json'],
      reportOnFailure: true,
    },
  },
})
export default config
