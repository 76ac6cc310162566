/** Minor garbage collections must free the finished work of add-ons. Streaming routes of the gateway use sleeps. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'

const FLAGS = ['--expose-gc', '--min-semi-space-size=4', '--max-semi-space-size=4']

const SCENARIOS = ['sleeps', 'jobs', 'acknowledgements']

it.each(SCENARIOS)('an aged process frees the payloads of finished %s', async (name) => {
  const program = await bundle('test/support/add-ons/retention-program.ts')
  onTestFinished(() => rm(program.folder, { recursive: true, force: true }))
  const { stdout } = await promisify(execFile)(process.execPath, [...FLAGS, program.file, name], {
    timeout: 500_000,
  })
  const { withPayload, control } = JSON.parse(stdout)
  // A short run also promotes compiled code. A retained payload has 10,000 bytes.
  expect(withPayload - control).toBeLessThan(3_000)
})
