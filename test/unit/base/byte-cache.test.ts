import { expect, it } from 'vitest'
import { ByteCache } from '../../../src/base/byte-cache.ts'
import { utf8Encode } from '../../../src/base/bytes.ts'

function counting(slots: number): { cache: ByteCache<{ text: string }>; made: string[] } {
  const made: string[] = []
  const cache = new ByteCache(slots, (bytes) => {
    made.push(new TextDecoder().decode(bytes))
    return { text: new TextDecoder().decode(bytes) }
  })
  return { cache, made }
}

it('returns the cached object for equal bytes at any offset', () => {
  const { cache, made } = counting(16)
  const first = cache.get(utf8Encode('alice'))
  expect(cache.get(utf8Encode('to alice!'), 3, 8)).toBe(first)
  expect(made).toEqual(['alice'])
})

it('replaces an entry on a collision, and never returns the value of other bytes', () => {
  const { cache, made } = counting(1)
  for (const text of ['a', 'b', 'a', 'ab', '']) expect(cache.get(utf8Encode(text)).text).toBe(text)
  expect(made).toEqual(['a', 'b', 'a', 'ab', ''])
})

it('grows to keep entries that collided while the table was small', () => {
  const { cache, made } = counting(4_096)
  const texts = Array.from({ length: 64 }, (_, i) => `name-${i * 7_919}`)
  for (let pass = 0; pass < 3; pass++) for (const text of texts) expect(cache.get(utf8Encode(text)).text).toBe(text)
  expect(made.length).toBeLessThan(texts.length + 16)
})

it('is not affected when the source buffer is overwritten', () => {
  const { cache } = counting(16)
  const buffer = utf8Encode('alice')
  const kept = cache.get(buffer)
  buffer.fill(0x62)
  expect(kept.text).toBe('alice')
  expect(cache.get(utf8Encode('alice'))).toBe(kept)
  expect(cache.get(buffer).text).toBe('bbbbb')
})
