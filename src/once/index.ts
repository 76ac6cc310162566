/** `shoal/once`: scheduled jobs that run on one node of the cluster, and best-effort leader election. */

export { type CronOptions, cronCoordinator, type RunCoordinator } from './cron-coordinator.ts'
export type { CronContext, CronTask } from './cron-task.ts'
export { type KeepOptions, keepOne, type Worker } from './keep-one.ts'
export {
  type NotRunReason,
  type OnceOptions,
  type OnceResult,
  type QuorumOptions,
  runOnce,
  type WorkContext,
} from './run-once.ts'
