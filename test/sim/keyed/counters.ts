/** The faults and outcomes that a sweep must produce. Without them, the checkers would pass and prove little. */

export const CLUSTER_FAULTS = [
  'scale up',
  'scale down',
  'deploy',
  'kill',
  'freeze',
  'partition',
  'link cut',
  'packet loss',
] as const
/** Deploys that change the shape. Only seeds with a full store have them. */
export const SHAPE_FAULTS = ['deploy of a new shape', 'rollback'] as const
export type ClusterFault = (typeof CLUSTER_FAULTS | typeof SHAPE_FAULTS)[number]

/** These faults are counted once for each query that they affect. */
export const DATABASE_FAULTS = ['database down', 'hung query', 'lost reply', 'delayed save', 'locked row'] as const
export type DatabaseFault = (typeof DATABASE_FAULTS)[number]

const REQUIRED = [
  ...CLUSTER_FAULTS,
  ...SHAPE_FAULTS,
  ...DATABASE_FAULTS,
  'hot key',
  'refused save',
  'late commit',
  'conflict',
  'shared save',
  'saved after a failed save',
  'call ran twice',
  'call failed, not executed',
  'update: updated',
  'update: rejected',
  'update: unchanged',
  'update: OVERLOADED',
  'update: UNAVAILABLE',
  'update: DEADLINE_EXCEEDED',
  'update: CANCELLED',
  'update: CONNECTION_LOST',
  'in doubt, stored',
  'in doubt, not stored',
  'get: read',
  'get: UNAVAILABLE',
  'read with maxAge 0',
  'stale read',
  'feed value',
  'viewer changed node',
  'seed with a full store',
  'seed with only load and save',
  'delete: deleted',
  'delete: unchanged',
  'delete: CONNECTION_LOST',
  'delete if even: deleted',
  'delete if even: kept or missing',
  'deleted and created in one save',
  'alarm called',
  'alarm called again',
  'alarm handler threw',
  'alarm set again during its handler',
  'alarm set again while two minor versions run',
  'save of only an alarm',
  'alarm: updated',
  'alarm: unchanged',
  'alarm: CONNECTION_LOST',
  'key deleted during its alarm',
  'test write',
  'row migrated',
  'newer shape refused',
  'seed that tracks attempts',
  'attempt recorded',
  'attempt refused until its delay ends',
  'query of attempts failed',
  'query of attempts was slow',
  'alarm crashed its node',
  'healthy alarm died in a crash',
  'crashing alarm reported',
  'alarm ran after its repair',
  'row purged',
  'purged key created again',
  'save expected a purged row',
]

export class Counters {
  readonly totals: Record<string, number> = {}

  add(name: string): void {
    this.totals[name] = (this.totals[name] ?? 0) + 1
  }

  /** The required faults and outcomes that have never occurred. */
  missing(): string[] {
    return REQUIRED.filter((name) => this.totals[name] === undefined)
  }
}
