/** The service with alarms and deletions. Each key has a list of reminders, and an alarm for the earliest reminder. */
import { setTimeout as sleep } from 'node:timers/promises'
import { randomInt } from '../../src/base/random.ts'
import { answerOfFailedUpdate } from './keyed-workload.ts'
import { REMINDER_KEYS, type Reminder, type ReminderList, reminderStore } from './reminder-store.ts'
import type { Task, Workload, WorkloadParts } from './workload.ts'

const DELAY_MAX_MS = 8_000
const HANDLER_MAX_MS = 200

type Operations = Pick<Workload['operations'], 'alarm' | 'deletion'>

export async function startReminderWorkload(parts: WorkloadParts): Promise<Operations> {
  const { shoal, node, write, random, databaseFolder } = parts
  const options = { key: (key: string): string => key, timeout: 5_000 }
  const Reminders = shoal.defineService(
    'reminders',
    { version: '1.0.0', versions: 'major' },
    {
      add: shoal.method<[string, Task, number], void>(options),
      deleteIfEmpty: shoal.method<[string, Task], boolean>(options),
    },
  )

  function withPending(list: ReminderList, pending: Reminder[]): ReminderList {
    pending.sort((a, b) => a.dueAt - b.dueAt)
    return shoal.withAlarms<ReminderList>({ ...list, pending }, { remind: pending[0]?.dueAt })
  }

  const lists = shoal.keyedState<ReminderList>(node, Reminders, {
    store: reminderStore(databaseFolder, random),
    alarms: {
      // The handler does not read the clock, which would hide an early call.
      async remind(_key, { pending }, { update }) {
        if (random() < 0.02) throw new Error('the alarm failed on purpose')
        const earliest = pending[0]!
        write({ type: 'reminded', ...earliest })
        await sleep(random() * HANDLER_MAX_MS)
        await update((list) =>
          withPending(
            list,
            list.pending.filter(({ id }) => id !== earliest.id),
          ),
        )
      },
    },
  })
  await node.provide(Reminders, {
    async add(key, { id }, dueAt) {
      await lists.update(key, (list = { id, pending: [] }) => withPending(list, [...list.pending, { id, dueAt }]))
    },
    async deleteIfEmpty(key, { id }) {
      let accepted = 'no list'
      const isErased = await lists.delete(key, (list) => {
        if (list.pending.length > 0) return false
        accepted = list.id
        write({ type: 'erasing', id, list: accepted })
        return true
      })
      if (isErased) {
        write({ type: 'executed', id })
        write({ type: 'erased', list: accepted })
      }
      return isErased
    },
  })

  const reminders = node.stub(Reminders)
  const pickKey = (): string => REMINDER_KEYS[randomInt(random, REMINDER_KEYS.length)]!

  return {
    async alarm(task) {
      // An alarm that is already due starts without a poll.
      const delayMs = random() < 0.25 ? 0 : randomInt(random, DELAY_MAX_MS)
      try {
        await reminders.add(pickKey(), task, Date.now() + delayMs)
        return { outcome: 'ok' }
      } catch (error) {
        return answerOfFailedUpdate(shoal, error)
      }
    },
    async deletion(task) {
      try {
        const isErased = await reminders.deleteIfEmpty(pickKey(), task)
        return isErased ? { outcome: 'ok' } : { outcome: 'no', code: 'NOT_ERASED' }
      } catch (error) {
        return answerOfFailedUpdate(shoal, error)
      }
    },
  }
}
