/** The service map marks the service with an injected fault and no other, although it opens after the fault began. */
import { expect, it } from 'vitest'
import { FAULTS, simulate } from '../../support/cli/map-simulation.ts'
import { IS_FULL_SUITE } from '../../support/suite-size.ts'

const CASES = [
  ...FAULTS.map((fault, index) => ({ fault, seed: 3 + index })),
  // Calls queue for a concurrency slot of a service that waits for the slow service.
  { fault: 'slow behind limits', seed: 2 },
  // The overloaded service is part of a cycle, in which every service fails.
  { fault: 'overloaded', seed: 1 },
] as const

it.each(IS_FULL_SUITE ? CASES : CASES.filter(({ fault }) => fault === 'slow' || fault === 'failing'))(
  'finds the cause with the fault $fault and seed $seed',
  async ({ fault, seed }) => {
    const { maps, culprit, canary, upstream } = await simulate(seed, fault)
    for (const { vertices, edges } of maps) {
      const text = [
        ...vertices.map(({ id, verdict, reason, stats }) => `${id} ${verdict} ${reason} ${JSON.stringify(stats)}`),
        ...edges.map(({ id, stats }) => `${id} ${JSON.stringify(stats)}`),
      ].join('\n')
      const having = (...verdicts: string[]): string[] =>
        vertices.filter(({ verdict }) => verdicts.includes(verdict)).map(({ id }) => id)
      expect(having('cause', 'absent'), text).toEqual(culprit === undefined ? [] : [culprit])
      expect([...upstream], text).toEqual(expect.arrayContaining(having('waiting')))
      if (upstream.size > 0 && canary === undefined) expect(having('waiting'), text).toContain('process:web')
      const marked = vertices.flatMap(({ instances }) => instances.filter(({ isCause }) => isCause))
      if (canary !== undefined) expect(marked.map(({ node }) => node)).toEqual([canary])
      expect(text).not.toContain('shoal.')
    }
  },
)
