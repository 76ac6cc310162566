/** The simulations that `npm run sim` can start. */

export interface Simulation {
  readonly name: string
  /** The program to start, relative to this folder. */
  readonly file: string
  readonly summary: string
  /** The options that `--help` lists, each with its description. */
  readonly options?: Readonly<Record<string, string>>
  /** Skips bundling, for a program that uses the paths of its own source files. */
  readonly runsFromSource?: boolean
}

export const SIMULATIONS: readonly Simulation[] = [
  {
    name: 'membership',
    file: 'membership/run.ts',
    summary: 'Membership under random failures',
    runsFromSource: true,
    options: {
      '--seeds N': 'Run this many seeds.',
      '--scenario NAME': 'Run only this scenario.',
      '--nodes N': 'Set the size of the cluster.',
    },
  },
  {
    name: 'app',
    file: 'app/app-seeds.ts',
    summary: 'Applications with calls, streams, events, jobs and clients',
    options: {
      '--bursts': 'Add bursts of events, and limit the bandwidth of each connection.',
      '--dependencies': 'Run services that call each other while one service is sick.',
      '--defaults': 'With --dependencies, leave out the remedies of the manual.',
      '--candidate VERSION': 'With --dependencies, run a release or a commit.',
    },
  },
  {
    name: 'balancing',
    file: 'workloads/workload-balancing-seeds.ts',
    summary: 'Load balancing with faulty instances',
    options: {
      '--all': 'List every workload.',
      '--repeat N': 'Run each worse workload N more times.',
      '--control': 'Compare least-pending with itself, to show the effect of chance.',
    },
  },
  {
    name: 'events',
    file: 'events/events-seeds.ts',
    summary: 'Events during rolling deploys',
    options: { '--bursts': 'Add bursts of events, and limit the bandwidth of each connection.' },
  },
  { name: 'incidents', file: 'diagnostics/incident-seeds.ts', summary: 'Diagnoses of the service map and doctor' },
  { name: 'keyed', file: 'keyed/seeds.ts', summary: 'Updates, reads and feeds of shoal/keyed' },
  { name: 'losses', file: 'events/losses-seeds.ts', summary: 'The counters of lost events and one-way calls' },
  { name: 'once', file: 'once/once-seeds.ts', summary: 'Jobs and workers of shoal/once' },
  {
    name: 'outbox',
    file: 'durable/outbox-seeds.ts',
    summary: 'Durable events and repeated updates of shoal/keyed',
    options: { '--bug NAME': 'Plant a bug, and stop at the first seed that catches it.' },
  },
  {
    name: 'receipts',
    file: 'durable/receipts-seeds.ts',
    summary: 'Interleavings of updateOnce on three owners of one key',
    runsFromSource: true,
    options: { '--bug NAME': 'Plant a bug, and stop at the first seed that catches it.' },
  },
  {
    name: 'pods',
    file: 'load-control/pod-rollout-seeds.ts',
    summary: 'A rolling deploy of small pods',
    options: {
      '--nodes N': 'Set the number of pods.',
      '--millicores N': 'Set the CPU limit of each pod.',
      '--replicas N': 'Set the number of pods that provide each called service.',
      '--surge N': 'Replace this many pods at a time.',
      '--replaced N': 'Replace this many pods in total.',
      '--min-ready-seconds N': 'Wait this long before a ready pod replaces an old pod.',
    },
  },
  {
    name: 'releases',
    file: 'releases/seeds.ts',
    summary: 'A comparison with the latest release',
    runsFromSource: true,
    options: {
      '--release VERSION': 'Compare with this release or commit.',
      '--candidate VERSION': 'Test this release or commit instead of the working tree.',
      '--only healthy|faults': 'Run only one kind of program.',
    },
  },
  {
    name: 'shedding',
    file: 'workloads/workload-seeds.ts',
    summary: 'Workloads with and without load shedding',
    options: {
      '--all': 'List every workload.',
      '--basic': 'Leave out mixed timeouts, users who leave, and long surges.',
      '--cache FILE': 'Reuse the results without load shedding.',
      '--batches': 'Run low-priority batches, and report each priority.',
      '--length N': 'With --batches, make each batch N times as long.',
    },
  },
  {
    name: 'hot-keys',
    file: 'workloads/workload-key-seeds.ts',
    summary: 'Load shedding of calls with affinity keys',
    runsFromSource: true,
    options: { '--all': 'List every workload.' },
  },
  {
    name: 'zones',
    file: 'failover/zone-loss-seeds.ts',
    summary: 'The loss of a whole zone',
    options: {
      '--all': 'List every seed.',
      '--disturbed': 'Run only the seeds with added faults, such as packet loss.',
      '--undisturbed': 'Run only the seeds without added faults.',
      '--killed': 'Kill the processes instead of partitioning their hosts.',
    },
  },
]
