/** Tests that snapshot writes are atomic, by killing a process that writes in a loop. */

import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import { seededRandom } from '../../../src/base/random.ts'
import { parseSnapshot } from '../../../src/membership/seeds/snapshot.ts'
import { numberOf } from '../../support/membership/numbered-snapshot.ts'
import { pause } from '../../support/until.ts'

const KILLS = 60
const LIFE_MAX_MS = 40

const owner = new ProcessOwner()
let file: string

beforeAll(async () => {
  file = await owner.bundle('test/support/membership/snapshot-writer.ts')
})

afterAll(() => owner.stop())

it(`killed ${KILLS} times at random moments of a write loop, the file always is one of the written states`, async () => {
  const path = join(owner.createFolder(), 'members.json')
  const random = seededRandom(7)
  const left: number[] = []
  for (let life = 0; life < KILLS; life++) {
    const first = life * 100_000
    const writer = owner.spawn(process.execPath, [file, path, `${first}`], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    await once(writer.child.stdout!, 'data')
    await pause(random() * LIFE_MAX_MS)
    await writer.kill()
    const text = await readFile(path, 'utf8').catch(() => undefined)
    if (text === undefined) continue // The process was killed before its first write.
    const number = numberOf(text)
    expect(number, `after kill ${life + 1}: ${text.slice(0, 200)}`).toBeDefined()
    expect(parseSnapshot(text, 'kill')).toMatchObject({ ok: true })
    left.push(number!)
  }
  // Confirms that the loop wrote snapshots and was killed at different points.
  expect(left.length).toBeGreaterThanOrEqual(50)
  expect(new Set(left).size).toBeGreaterThan(KILLS / 4)
})
