/** Runs `shoal doctor` in this process, against the cluster 'shop'. */
import { expect } from 'vitest'
import type { Finding } from '../../../src/cli/doctor/finding.ts'
import { recordingScreen } from './recording-screen.ts'
import { runCli } from './run-cli.ts'

/**
 * Returns the findings of one run. Event loop findings are dropped except for the node 'busy', because other nodes may
 * share the event loop of the test on a loaded machine.
 */
export async function doctorFindings(
  seeds: string,
  env: Record<string, string> = {},
  args: string[] = [],
): Promise<Finding[]> {
  const screen = recordingScreen()
  const fullEnv = { SHOAL_CLUSTER: 'shop', SHOAL_SEEDS: seeds, ...env }
  const hasFailed = await runCli(['doctor', '--json', ...args], fullEnv, screen).then(
    () => false,
    () => true,
  )
  const found = screen.printed.map((line) => JSON.parse(line) as Finding)
  expect(found.length).toBeGreaterThan(0)
  expect(hasFailed).toBe(found.some(({ ok }) => !ok))
  return found.filter(({ check, text }) => check !== 'loops' || text.includes("'busy'"))
}

/** Returns the failures of one run, each as `check: text`. */
export async function doctorFailures(...given: Parameters<typeof doctorFindings>): Promise<string[]> {
  return (await doctorFindings(...given)).flatMap(({ check, ok, text }) => (ok ? [] : [`${check}: ${text}`]))
}
