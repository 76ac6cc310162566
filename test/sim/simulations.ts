/** The simulations that `npm run sim` can start. */

export interface Simulation {
  readonly name: string
  /** The program to start, relative to this folder. */
  readonly file: string
  readonly summary: string
  /** Skips bundling, for a program that uses the paths of its own source files. */
  readonly runsFromSource?: boolean
}

export const SIMULATIONS: readonly Simulation[] = [
  { name: 'membership', file: 'membership/run.ts', summary: 'Membership under random failures', runsFromSource: true },
  { name: 'app', file: 'app/app-seeds.ts', summary: 'Applications with calls, streams, events, jobs and clients' },
  { name: 'balancing', file: 'workloads/workload-balancing-seeds.ts', summary: 'Load balancing with faulty instances' },
  { name: 'events', file: 'events/events-seeds.ts', summary: 'Events during rolling deploys' },
  { name: 'incidents', file: 'diagnostics/incident-seeds.ts', summary: 'Diagnoses of the service map and doctor' },
  { name: 'losses', file: 'events/losses-seeds.ts', summary: 'The counters of lost events and one-way calls' },
  { name: 'once', file: 'once/once-seeds.ts', summary: 'Jobs and workers of shoal/once' },
  { name: 'pods', file: 'load-control/pod-rollout-seeds.ts', summary: 'A rolling deploy of small pods' },
  { name: 'releases', file: 'releases/seeds.ts', summary: 'A comparison with earlier releases', runsFromSource: true },
  { name: 'shedding', file: 'workloads/workload-seeds.ts', summary: 'Workloads with and without load shedding' },
  { name: 'zones', file: 'failover/zone-loss-seeds.ts', summary: 'The loss of a whole zone' },
]
