import { onTestFinished, vi } from 'vitest'
import { Registry } from '../../../src/registry/registry.ts'

/** Returns a function that counts the entries of all subscription lists that have replaced another list in this test. */
export function countAnnouncedEntries(): () => number {
  const setMeta = vi.spyOn(Registry.prototype, 'setMeta')
  onTestFinished(() => setMeta.mockRestore())
  return () => setMeta.mock.calls.reduce((sum, [, { events }]) => sum + (Array.isArray(events) ? events.length : 0), 0)
}
