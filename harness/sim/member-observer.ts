/**
 * Turns one node's member table into observations: every member event, every change of the node's own entry, and
 * optionally the changes of other members that emit no event.
 */
import type { MemberEvent } from '../../src/membership/core/effects.ts'
import type { Member } from '../../src/membership/core/member.ts'
import type { Swim } from '../../src/membership/swim.ts'
import { TAG_BOOT_ID } from '../../src/membership/wire/tags.ts'
import type { MemberObservation, Observer } from './observation.ts'

export interface MemberObserverOptions {
  readonly name: string
  readonly life: number
  readonly boot: () => string
  readonly now: () => number
  readonly observe: Observer
  /**
   * Compares the whole table after each input, to find changes without an event. This is affordable only in small
   * clusters.
   */
  readonly everyChange: boolean
}

export class MemberObserver {
  readonly #options: MemberObserverOptions
  /** The last reported state of each member. */
  readonly #reported = new Map<string, Member>()
  #own: Member | undefined

  constructor(options: MemberObserverOptions) {
    this.#options = options
  }

  handleEvent({ type, member }: MemberEvent): void {
    if (type === 'reap') {
      this.#compare(member) // The same input may have raised the incarnation first.
      this.#reported.delete(member.name)
    } else if (this.#options.everyChange && type !== 'conflict') this.#reported.set(member.name, member)
    this.#report(type, member)
  }

  /** Reports the changes that emitted no event. Call this after each input, once its events have been handled. */
  checkMembers(swim: Swim): void {
    if (!this.#options.everyChange) return
    for (const member of swim.members()) this.#compare(member)
  }

  #compare(member: Member): void {
    const reported = this.#reported.get(member.name)
    if (!this.#options.everyChange || reported === member) return
    this.#reported.set(member.name, member)
    if (reported === undefined || !isSame(reported, member)) this.#report('raise', member)
  }

  /**
   * Reports a change of the node's own entry. Call this before effects run, so that the change is observed before it is
   * sent.
   */
  checkOwnEntry(swim: Swim): void {
    const { name, life, boot, now, observe } = this.#options
    const own = swim.member(name)
    if (own === undefined || own === this.#own) return
    const changed = this.#own === undefined || !isSame(this.#own, own)
    this.#own = own
    const { incarnation, state } = own
    if (changed)
      observe({ type: 'own', at: now(), node: name, boot: boot(), life, incarnation, state, identity: identityOf(own) })
  }

  #report(event: MemberObservation['event'], member: Member): void {
    const { name, life, boot, now, observe } = this.#options
    observe({
      type: 'member',
      at: now(),
      observer: name,
      observerLife: life,
      observerBoot: boot(),
      event,
      member: member.name,
      boot: member.tags[TAG_BOOT_ID] ?? '',
      state: member.state,
      incarnation: member.incarnation,
      identity: identityOf(member),
    })
  }
}

function isSame(a: Member, b: Member): boolean {
  return a.state === b.state && a.incarnation === b.incarnation && a.meta === b.meta && a.address === b.address
}

function identityOf({ address, meta }: Member): string {
  return `${address} ${Buffer.from(meta.buffer, meta.byteOffset, meta.byteLength).toString('latin1')}`
}
