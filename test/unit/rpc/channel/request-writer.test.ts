/** A request that fails while it is being written must not leave anything behind that corrupts later requests. */
import { expect, it, vi } from 'vitest'
import { RequestWriter } from '../../../../src/rpc/channel/caller/requests.ts'
import { FrameWriter } from '../../../../src/rpc/channel/frame-writer.ts'

function connection() {
  const frames = new FrameWriter({ slabs: { take: () => new Uint8Array(1_024) }, codec: {} } as never, 0)
  const requests = new RequestWriter(frames)
  const write = (id: number, method: string): void => {
    const request = { service: 'shop', method, cast: false, deadlineAt: 1_000 }
    requests.write({ id, request, target: {} } as never, Uint8Array.of(0x90), 0, undefined)
  }
  return { frames, write, buffered: () => frames.body.bytes.slice(0, frames.body.length) }
}

it.each(['known', 'new'])('a stack overflow in a request for a %s method leaves no trace on the wire', (method) => {
  const [interrupted, undisturbed] = [connection(), connection()]
  for (const { write } of [interrupted, undisturbed]) write(1, 'known')
  vi.spyOn(interrupted.frames, 'closeFrame').mockImplementationOnce(() => {
    throw new RangeError('Maximum call stack size exceeded')
  })
  expect(() => interrupted.write(2, method)).toThrow(RangeError)
  for (const { write } of [interrupted, undisturbed]) write(3, method)
  expect(interrupted.buffered()).toEqual(undisturbed.buffered())
})
