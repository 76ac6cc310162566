/**
 * One seed of the simulation of durable events. A caller repeats bookings on three accounts, and deletes some accounts.
 * Each change emits events for two groups. Meanwhile processes crash, freeze, are deployed and are partitioned, and the
 * store fails. After the faults, every event must arrive and every repeat must get its first answer.
 *
 * The simulation does not judge how many calls fail during a fault.
 */
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { Application, type Process } from './outbox-application.ts'
import { OUTBOX_BUGS, type OutboxBugName } from './outbox-bugs.ts'
import { GROUPS, type Group, Ledger, type Operation, RULES } from './outbox-ledger.ts'
import type { DurableSimulation } from './sweep.ts'
import { DAY_MS, SILENT, type World } from './world.ts'

const KEYS = ['a', 'b', 'c'] as const
const STEPS = 60
const NOTES_PER_STEP = 5
const PATIENCE = { timeout: 600_000 }
/** An alarm that was running during several crashes is delayed for up to 15 minutes. */
const DELIVERY_MS = 1_200_000
/** Fewer than 32 operations stay in the row of their key. */
const ROW_LENGTH_MAX = 4_000

export const OUTBOX: DurableSimulation<OutboxBugName> = {
  name: 'outbox',
  bugs: OUTBOX_BUGS,
  required: [
    'crash',
    'crash of all processes',
    'deploy',
    'partition',
    'freeze',
    'store down',
    'absent group',
    'late commit',
    'handler failure',
    'repeated delivery',
    'copy for a subscriber without a group',
    'receipt',
    'book: booked',
    'book: rejected',
    'close: closed',
    'error: OVERLOADED',
    'error: CONNECTION_LOST',
  ],
  prepare: async (bug) => (world) => new Scenario(world, bug).run(),
}

type Role = 'provider' | 'observer' | Group

/** A place in the deployment, in which one process runs at a time. */
interface Slot {
  readonly roles: readonly Role[]
  process?: Process | undefined
  /** Whether the process is starting, is shutting down or is frozen. */
  isBusy?: boolean
}

class Scenario {
  readonly #world: World
  readonly #net: TestNetwork
  readonly #ledger: Ledger
  readonly #application: Application
  readonly #mailer: Slot = { roles: ['mail'] }
  readonly #slots: readonly Slot[] = [
    { roles: ['provider'] },
    { roles: ['provider', 'observer'] },
    { roles: ['provider', 'audit'] },
    { roles: ['audit'] },
    this.#mailer,
  ]
  /** The calls and faults that have begun. */
  readonly #tasks: Promise<unknown>[] = []
  /** In every third seed, the group `mail` stays away from an early step until the end. */
  readonly #losesMailer: boolean
  #caller!: ShoalNode

  constructor(world: World, bug: OutboxBugName | undefined) {
    this.#world = world
    this.#net = createTestNetwork({ seed: world.seed, latencyMs: 2, jitterMs: 3 })
    this.#ledger = new Ledger(world)
    this.#application = new Application(world, this.#net, this.#ledger, bug)
    this.#losesMailer = world.seed % 3 === 0
  }

  async run(): Promise<void> {
    const [world, net] = [this.#world, this.#net]
    try {
      this.#caller = await net.node({ logger: SILENT })
      await this.#restart(this.#slots)
      await net.settled()
      for (let step = 0; step < STEPS; step++) {
        this.#startOperations(step)
        this.#injectFault()
        if (step === 10 && this.#losesMailer) this.#crash(this.#mailer)
        await net.advance(world.pick([0, 0, 10, 200, 1_500]))
      }
      await this.#recover()
      for (const key of KEYS) this.#ledger.checkKey(key, await net.run(this.#application.read(this.#caller, key)))
      await this.#checkRows()
    } finally {
      await net.close()
    }
  }

  #startOperations(step: number): void {
    const world = this.#world
    const amount = Math.round(world.upTo(18) - 8)
    const fields = { id: `op${step}`, key: world.pick(KEYS), amount, answers: [] }
    if (world.chance(0.08)) this.#schedule({ kind: 'close', ...fields }, [0])
    else this.#schedule({ kind: 'book', ...fields }, [0, world.pick([0, 0, 5, 500]), world.upTo(20_000)])
    for (let index = 0; index < NOTES_PER_STEP; index++) {
      const key = KEYS[step % 5 === 0 ? 1 : 0]
      const note: Operation = { kind: 'note', id: `note${step}-${index}`, key, amount: 0, answers: [] }
      this.#schedule(note, [0, world.upTo(world.pick([300, 3_000, 20_000]))])
    }
  }

  #schedule(operation: Operation, delaysMs: readonly number[]): void {
    this.#ledger.operations.push(operation)
    for (const delayMs of delaysMs) this.#tasks.push(this.#net.sleep(delayMs).then(() => this.#send(operation)))
  }

  /** Some calls go to any provider, which then competes with the owner of the key. */
  #send(operation: Operation): Promise<void> {
    const world = this.#world
    const providers = this.#slots.filter(({ roles, process }) => process && roles.includes('provider'))
    const target = world.chance(0.3) && providers.length > 0 ? world.pick(providers).process?.node : undefined
    return this.#application.send(this.#caller, operation, target)
  }

  #injectFault(): void {
    const world = this.#world
    const [dice, slot] = [world.upTo(1), world.pick(this.#slots)]
    if (dice < 0.06) this.#crash(slot)
    else if (dice < 0.07) {
      world.count('crash of all processes')
      for (const each of this.#slots) this.#crash(each)
    } else if (dice < 0.12) this.#tasks.push(this.#deploy(slot))
    else if (dice < 0.16) this.#partition(slot)
    else if (dice < 0.18) this.#tasks.push(this.#freeze(slot))
    else if (dice < 0.2) {
      world.count('store down')
      this.#application.isStoreDown = true
    } else if (dice < 0.35) {
      this.#application.isStoreDown = false
      this.#net.heal()
    } else if (dice < 0.55) {
      for (const each of this.#slots)
        if (each !== this.#mailer || !this.#losesMailer) this.#tasks.push(this.#start(each))
    }
  }

  /** Does nothing if the slot has a process. A start can fail during a fault. */
  async #start(slot: Slot): Promise<void> {
    if (slot.process !== undefined || slot.isBusy) return
    slot.isBusy = true
    let process: Process | undefined
    try {
      process = { node: await this.#net.node({ logger: SILENT }), isDead: false }
      for (const role of slot.roles) {
        if (role === 'provider') await this.#application.provide(process)
        else await this.#application.subscribe(process, role === 'observer' ? undefined : role)
      }
      slot.process = process
    } catch (error) {
      if (process !== undefined) this.#kill(process)
      if (this.#tasks.length === 0) throw error
      this.#world.count('failed start')
    }
    slot.isBusy = false
  }

  async #restart(slots: readonly Slot[]): Promise<void> {
    for (const slot of slots) await this.#net.run(this.#start(slot), PATIENCE)
  }

  #crash(slot: Slot): void {
    if (slot.process === undefined || slot.isBusy) return
    this.#world.count('crash')
    this.#kill(slot.process)
    slot.process = undefined
  }

  #kill(process: Process): void {
    process.isDead = true
    this.#net.crash(process.node)
  }

  async #deploy(slot: Slot): Promise<void> {
    if (slot.process === undefined || slot.isBusy) return
    this.#world.count('deploy')
    slot.isBusy = true
    await slot.process.node.shutdown().catch(() => this.#world.count('failed shutdown'))
    slot.process = undefined
    slot.isBusy = false
    await this.#start(slot)
  }

  #partition({ process }: Slot): void {
    if (process === undefined) return
    this.#world.count('partition')
    this.#net.partition(this.#world.chance(0.5) ? [process.node, this.#caller] : [process.node])
  }

  async #freeze(slot: Slot): Promise<void> {
    if (slot.process === undefined || slot.isBusy) return
    this.#world.count('freeze')
    slot.isBusy = true
    this.#net.freeze(slot.process.node)
    await this.#net.sleep(this.#world.upTo(15_000))
    this.#net.thaw(slot.process.node)
    slot.isBusy = false
  }

  async #recover(): Promise<void> {
    const [net, application] = [this.#net, this.#application]
    application.hasFaults = false
    net.heal()
    await net.run(Promise.all(this.#tasks), PATIENCE)
    // An absent group must not hold back the other group.
    await this.#restart(this.#slots.filter((slot) => slot !== this.#mailer))
    await this.#untilDelivered(['audit'])
    if (this.#mailer.process === undefined) this.#world.count('absent group')
    net.skipWallTime(application.rememberFor === undefined ? 400 * DAY_MS : application.rememberFor / 3)
    await this.#restart([this.#mailer])
    await this.#untilDelivered(GROUPS)

    // Each operation is repeated at least once more. A key with few free events needs several rounds.
    let unanswered = this.#ledger.operations.filter(({ kind }) => kind !== 'close')
    for (let round = 0; round < 40 && unanswered.length > 0; round++) {
      await net.run(Promise.all(unanswered.map((operation) => this.#send(operation))), PATIENCE)
      await net.advance(2_000)
      unanswered = unanswered.filter(({ answers }) => answers.length === 0)
    }
    await this.#untilDelivered(GROUPS)
  }

  async #untilDelivered(groups: readonly Group[]): Promise<void> {
    const [net, { rows }] = [this.#net, this.#application]
    const isWaitingFor = (group: Group): boolean =>
      KEYS.some((key) => rows.load(key)?.alarms?.includes(`"shoal:events:${group}"`))
    const limitAt = net.now() + DELIVERY_MS
    while (groups.some(isWaitingFor) && net.now() < limitAt) await net.advance(2_000)
    if (groups.some(isWaitingFor)) throw new Error(`violates '${RULES.live}': events still wait for ${groups}`)
  }

  async #checkRows(): Promise<void> {
    const { rows, savedKeys, rememberFor } = this.#application
    this.#net.skipWallTime(3_700_000)
    await this.#net.advance(35_000)
    for (const key of savedKeys) {
      const row = rows.load(key)
      if (row === undefined || row.json === null) continue
      const isTidy =
        rememberFor === undefined
          ? row.json.length < ROW_LENGTH_MAX && row.dueAt === null
          : !row.json.includes('$shoal') && row.shape === 0
      this.#world.check(isTidy, RULES.bounded, `${key} has the row ${JSON.stringify(row).slice(0, 200)}`)
    }
  }
}
