/** Files and folders that exist for the duration of one test. Concurrent tests cannot use them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'

/** Creates an empty folder, and returns its path. The folder is removed after the test's `afterEach` hooks have run. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'shoal-test-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  return folder
}

/** Writes a file into a folder of its own, and returns its path. */
export function temporaryFile(content: string | Uint8Array, name = 'file'): string {
  const folder = temporaryFolder()
  writeFileSync(join(folder, name), content)
  return join(folder, name)
}
