/** Decides before each test whether its test networks set `defaults`. `nodes/test-network.ts` reads the decision. */
import { beforeEach } from 'vitest'

declare module 'vitest' {
  interface TaskMeta {
    withoutDefaults?: boolean
  }
}

function choose(isRequested: boolean): void {
  // `npm run test:release` also runs the fast suite with `--mode without-defaults`.
  process.env['WITHOUT_DEFAULTS'] = isRequested || process.env['MODE'] === 'without-defaults' ? '1' : '0'
}

choose(false)
beforeEach(({ task }) => {
  choose(task.meta.withoutDefaults === true)
  return () => choose(false)
})
