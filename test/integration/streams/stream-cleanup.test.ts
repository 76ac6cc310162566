/**
 * Tests streams that users pass to shoal. Each is read or closed, and a failing one fails its call, never the process.
 */
import { once } from 'node:events'
import { createServer, get, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall } from '../../../src/index.ts'
import { CALL_WAYS, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** A stream that fails shortly after it is created, like one for a missing file. */
function failing(): Readable {
  return new Readable({
    construct: (done) => void setImmediate(() => done(new Error('no such file'))),
    read() {},
  })
}

/** A stream that never yields an item and never ends. */
const idleStream = (): Readable => new Readable({ read() {} })

/** A web stream that never yields an item. `isCancelled` is set once it is closed. */
function idleWebStream() {
  const state = { isCancelled: false }
  const stream = new ReadableStream({
    cancel() {
      state.isCancelled = true
    },
  })
  return { stream, state }
}

const failure = { code: 'CANCELLED', cause: { message: 'no such file' } }

describe.each(CALL_WAYS)('a stream supplied by the user, %s', (way, nodeOptions, callOptions) => {
  async function setup(results: Readonly<Record<string, () => unknown>> = {}) {
    const node = await nodes.start('a', nodeOptions)
    const seen = { isRunning: false }
    await node.provide('store', {
      async read(items: AsyncIterable<unknown>) {
        seen.isRunning = true
        let count = 0
        for await (const _ of items) count++
        return count
      },
      async wait() {
        seen.isRunning = true
        const signal = currentCall()?.signal
        if (signal !== undefined) await once(signal, 'abort')
      },
      /** Stops reading while the first item is still pending. */
      async leave(items: AsyncIterable<unknown>) {
        const iterator = items[Symbol.asyncIterator]()
        const first = iterator.next()
        await until('it is read', () => seen.isRunning)
        await iterator.return?.()
        await first
        return 'left'
      },
      ignore: () => 'ignored',
      ...results,
    })
    const call = (method: string, ...args: unknown[]) => node.callCb('store', method, args, callOptions)
    return { node, seen, call }
  }

  it('fails the call if it fails before it is read, even if the handler never reads', async () => {
    const { seen, call } = await setup()
    expect(await rejection(call('read', failing()))).toMatchObject(failure)
    const unread = idleStream()
    seen.isRunning = false
    const waiting = call('wait', unread)
    await until('the handler runs', () => seen.isRunning)
    unread.destroy(new Error('no such file'))
    expect(await rejection(waiting)).toMatchObject({ ...failure, executed: 'maybe' })
    const failed = failing().on('error', () => {})
    await until('it has failed', () => failed.closed)
    expect(await rejection(call('read', failed))).toMatchObject({ ...failure, executed: 'no' })
  })

  it('fails the call if it fails while the call is waiting for an instance', async () => {
    const { node } = await setup()
    // The backoff outlasts the test, so only the failure of the stream can end the call.
    const stub = node.stub('nowhere', { retryDelay: 600_000, timeout: 3_600_000 })
    expect(await rejection(stub['put']?.(failing()) as Promise<unknown>)).toMatchObject({ ...failure, executed: 'no' })
  })

  it('causes no unhandled error if it fails after its call was refused or never started', async () => {
    const { node } = await setup()
    const given = Array.from({ length: 5 }, failing)
    const [batch, first, second, inside, unread] = given
    expect(await rejection(node.callCbAll('store', 'read', [batch]))).toMatchObject({ code: 'INVALID_ARGUMENT' })
    expect(await rejection(node.callCb('store', 'read', [first, second]))).toMatchObject({ code: 'INVALID_ARGUMENT' })
    expect(await rejection(node.callCb('nowhere', 'put', [{ inside }]))).toMatchObject({ code: 'NO_INSTANCES' })
    node.streamCb('store', 'read', [unread])
    await until('all have failed', () => given.every((stream) => stream.closed))
  })

  it('is closed when its call ends without reading it', async () => {
    const { node, call } = await setup()
    const [file, web, rest] = [idleStream(), idleWebStream(), { isOver: false }]
    async function* lines(): AsyncGenerator<number> {
      try {
        yield 1
        yield 2
      } finally {
        rest.isOver = true
      }
    }
    const begun = lines()
    await begun.next()
    for (const stream of [file, web.stream, begun]) expect(await call('ignore', stream)).toBe('ignored')
    const unasked = idleStream()
    await node.streamCb('store', 'read', [unasked]).return()
    expect([file.destroyed, web.state.isCancelled, rest.isOver, unasked.destroyed]).toEqual([true, true, true, true])
  })

  it('is drained if it is an unread transform, so that its source is closed', async () => {
    const { call } = await setup()
    const file = Readable.from(Array.from({ length: 100 }, () => Buffer.alloc(10_000)))
    const pass = new PassThrough()
    // It would reject if the transform were destroyed.
    const written = pipeline(file, pass)
    await call('ignore', pass)
    await written
    await until('the file is closed', () => file.closed)
  })

  it('is closed with its source if it is a partly read transform, unless the source has other readers', async () => {
    const { call, seen } = await setup()
    const [file, shared] = [idleStream(), idleStream()]
    shared.on('data', () => {})
    for (const source of [file, shared]) {
      seen.isRunning = false
      const pass = source.pipe(new PassThrough())
      const left = call('leave', pass)
      await new Promise((done) => setImmediate(done))
      seen.isRunning = true
      expect(await left).toBe('left')
      await until('the transform is closed', () => pass.closed)
    }
    await until('the file is closed', () => file.closed)
    expect(shared.destroyed).toBe(false)
  })

  it('is closed if it is an HTTP response', async () => {
    const { call } = await setup()
    const server = createServer((_request, response) => void response.write('the first part'))
    await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
    const { port } = server.address() as AddressInfo
    const download = await new Promise<IncomingMessage>((done) => void get({ host: '127.0.0.1', port }, done))
    await call('ignore', download)
    expect(download.destroyed).toBe(true)
    server.close()
  })

  it('is closed when the handler stops reading, even while an item is pending', async () => {
    const { seen, call } = await setup()
    const [file, web] = [idleStream(), idleWebStream()]
    for (const stream of [file, web.stream]) {
      seen.isRunning = false
      const left = call('leave', stream)
      await new Promise((done) => setImmediate(done))
      seen.isRunning = true
      expect(await left).toBe('left')
    }
    await until('both are closed', () => file.destroyed && web.state.isCancelled)
  })

  it('is closed with the call if it is the result, even before its first item', async () => {
    const [file, web, pass] = [idleStream(), idleWebStream(), new PassThrough()]
    let asked = 0
    const given = [file, web.stream, pass]
    const { node } = await setup({ follow: () => given[asked++] })
    for (const count of [1, 2, 3]) {
      const items = node.streamCb('store', 'follow', [], callOptions)
      const first = items.next()
      await until('it is followed', () => asked === count)
      await items.return()
      expect(await first).toMatchObject({ done: true })
    }
    await until('all are closed', () => file.destroyed && web.state.isCancelled && pass.destroyed)
    await until('no handler runs', () => node.inspect().rpc.handlers.inFlight === 0)
  })

  it('is closed if a non-streaming method returns it and it cannot be sent or the call has ended', async () => {
    const [plain, inside, late] = [idleStream(), idleStream(), idleStream()]
    const state = { isCalled: false, isLate: false }
    const web = idleWebStream()
    const { call, node } = await setup({
      plain: () => plain,
      web: () => web.stream,
      inside: async () => ({ files: [inside] }),
      failed: () => failing(),
      async late() {
        state.isCalled = true
        await until('the caller has left', () => state.isLate)
        return late
      },
    })
    const controller = new AbortController()
    const left = node.callCb('store', 'late', [], { ...callOptions, signal: controller.signal })
    await until('it is called', () => state.isCalled)
    controller.abort()
    await rejection(left)
    state.isLate = true
    await until('the late one is closed', () => late.destroyed)
    if (way === 'local, by reference') return // the caller gets the stream itself
    for (const method of ['plain', 'web', 'inside', 'failed'])
      expect(await rejection(call(method))).toMatchObject({ code: 'REMOTE', executed: 'yes' })
    expect([plain.destroyed, web.state.isCancelled, inside.destroyed]).toEqual([true, true, true])
  })
})

it('a result stream that fails while middleware holds it fails the call, not the process', async () => {
  const given: Readable[] = []
  const node = await nodes.start('a', {
    use: [
      async (_call, next) => {
        const result = await next()
        await until('the stream has failed', () => given[0]?.closed)
        return result
      },
    ],
  })
  await node.provide('store', {
    read() {
      given.push(failing())
      return given[0]
    },
  })
  expect(await rejection(node.callCb('store', 'read', [], { forceRemote: true }))).toMatchObject({ code: 'REMOTE' })
})
