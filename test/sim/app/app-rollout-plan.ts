/** Generates two releases of an application: pairs of correctly numbered contract versions, and how callers use them. */
import { type Random, shuffle } from '../../../src/base/random.ts'
import { pick } from './app-plan.ts'

export type Release = 'old' | 'new'

/** One version of the contract of a service that pays refunds. */
export interface Revision {
  readonly version: string
  readonly isIdempotent: boolean
  /** Whether the methods have the optional argument `amount`. Without the argument, they refund the full price. */
  readonly hasAmount: boolean
  /** The unit of arguments and results. Changing the unit is a breaking change. */
  readonly centsPerUnit: number
  /** The option `versions` of the contract. */
  readonly versions: 'compatible' | undefined
}

/** The ways to number each kind of change. The checks use the kind, so they do not depend on how shoal reads versions. */
const NUMBERINGS = {
  patch: ['1.0.0 1.0.1', '2.3.9 2.3.10'],
  addition: ['1.0.0 1.1.0', '1.9.4 1.10.0', '0.3.0 0.3.1', '0.1.9 0.1.10'],
  break: ['1.4.0 2.0.0', '0.1.0 0.2.0', '0.0.1 0.0.2', '0.9.0 1.0.0'],
} as const

export interface VersionedService extends Readonly<Record<Release, Revision>> {
  readonly name: string
  readonly change: keyof typeof NUMBERINGS
  /** Without another idempotent method, a contract can have no method options to announce at all. */
  readonly hasOtherIdempotentMethod: boolean
  readonly replicas: readonly number[]
  readonly workMsMax: number
  readonly maxInFlight: number
}

export interface RolloutPlan {
  readonly services: readonly VersionedService[]
  /** The option `versions` of the node of each replica. */
  readonly nodeVersions: readonly ('any' | 'compatible' | undefined)[]
  /** Whether running processes replace their services. Otherwise the processes are replaced. */
  readonly isInPlace: boolean
}

export function generateRolloutPlan(random: Random, size: number): RolloutPlan {
  const replicas = Array.from({ length: size }, (_, replica) => replica)
  const generateService = (change: VersionedService['change'], index: number): VersionedService => {
    const [from = '', to = ''] = pick<string>(random, NUMBERINGS[change]).split(' ')
    const idempotence = pick(random, ['gained', 'gained', 'lost', 'lost', 'always', 'never'] as const)
    const versions = random() < 0.3 ? 'compatible' : undefined
    return {
      name: `refunds-${index}`,
      change,
      old: {
        version: from,
        isIdempotent: idempotence === 'lost' || idempotence === 'always',
        hasAmount: change !== 'addition',
        centsPerUnit: 100,
        versions: pick(random, [undefined, versions]),
      },
      new: {
        version: to,
        isIdempotent: idempotence === 'gained' || idempotence === 'always',
        hasAmount: true,
        centsPerUnit: change === 'break' ? 1 : 100,
        versions,
      },
      hasOtherIdempotentMethod: random() < 0.5,
      replicas: shuffle([...replicas], random).slice(0, pick(random, [1, 2, 3, 3, 5])),
      workMsMax: pick(random, [20, 200, 600]),
      maxInFlight: pick(random, [2, 100, 100]),
    }
  }
  return {
    services: (['addition', pick(random, ['patch', 'addition', 'break'] as const)] as const).map(generateService),
    nodeVersions: replicas.map(() => pick(random, ['compatible', undefined, 'any'] as const)),
    isInPlace: random() < 0.25,
  }
}
