/** Injects a fault at every step of the manual's workflow across two keys. Virtual time. */
import { expect, it } from 'vitest'
import { type Fault, runWorkflow, WORKFLOW } from '../support/docs/courier-workflow.ts'

const OPTIONS = { timeout: 300_000 }

/** Yields each problem with the step whose fault has caused it. */
async function* problemsOf(code: string, fault: Fault): AsyncGenerator<string> {
  const { steps } = await runWorkflow(code)
  expect(steps.length).toBeGreaterThan(20)
  for (const step of steps.filter((step) => !step.startsWith('late'))) {
    const outcome = await runWorkflow(code, fault, step)
    expect(outcome.steps).toContain(step)
    for (const problem of outcome.problems) yield `${problem} (${step})`
  }
}

it.each<Fault>(['a crash of its node', 'a crash of all owners', 'a delay in a partition', 'an error'])(
  'no courier has two orders or stays reserved if any step meets %s',
  OPTIONS,
  async (fault) => {
    expect((await problemsOf(WORKFLOW, fault).next()).value).toBeUndefined()
  },
)

it.each<[string, Fault, string, string, string]>([
  ['releases after an error', 'an error', '.confirm(order, id)', '$&.catch(() => false)', 'has lost its courier'],
  [
    'does not check the reservation again',
    'a delay in a partition',
    'courier.order !== order',
    'false',
    'has lost its courier',
  ],
])('a variant that %s fails after %s', OPTIONS, async (_mistake, fault, correct, naive, problem) => {
  const code = WORKFLOW.replace(correct, naive)
  expect((await runWorkflow(code)).problems).toEqual([])
  expect((await problemsOf(code, fault).next()).value).toContain(problem)
})
