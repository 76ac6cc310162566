/** Streams from which another reader has taken data before shoal receives them. */
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { Duplex, PassThrough, pipeline, Readable, Transform } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const REMEDY = /had taken data from it.*pipeline\(stream, new PassThrough/

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

/** Returns a read-only stream that holds the text `start`. */
function openFile(objectMode = false): Readable {
  const file = new Readable({ objectMode, read() {} })
  file.push('start')
  return file
}

function endFile(file: Readable): void {
  file.push(' end')
  file.push(null)
}

async function textOf(bytes: AsyncIterable<unknown>): Promise<string> {
  let text = ''
  for await (const chunk of bytes) text += Buffer.from(chunk as Uint8Array)
  return text
}

describe.each(['local', 'remote'])('with a %s handler', (place) => {
  async function start(download: () => unknown = () => {}) {
    const caller = await net.node()
    await (place === 'local' ? caller : await net.node()).provide('files', { save: textOf, download })
    await net.settled()
    /** Passes `sent`, and then lets the rest of `file` arrive. */
    const upload = (file: Readable, sent: AsyncIterable<unknown> = file): Promise<unknown> => {
      const call = caller.callCb('files', 'save', [sent])
      if (!file.readableEnded) endFile(file)
      return net.run(call)
    }
    return { caller, upload }
  }

  describe.each([
    ['bytes', false],
    ['objects', true],
  ])('and a stream of %s', (_kind, objectMode) => {
    it('an upload fails if a listener has received its start', async () => {
      const { upload } = await start()
      const file = openFile(objectMode).on('data', () => {})
      await once(file, 'data')
      await expect(upload(file)).rejects.toThrow(REMEDY)
    })

    it('an upload fails if it has been read to its end', async () => {
      const { upload } = await start()
      const file = openFile(objectMode)
      endFile(file)
      await textOf(file)
      await expect(upload(file)).rejects.toThrow(REMEDY)
    })

    it('a returned stream fails if a listener has received its start', async () => {
      const { caller } = await start(async () => {
        const file = openFile(objectMode).on('data', () => {})
        await once(file, 'data')
        void net.sleep(10).then(() => endFile(file))
        return file
      })
      await expect(net.run(textOf(caller.streamCb('files', 'download', [])))).rejects.toThrow(REMEDY)
    })

    it('the remedy sends the rest of a stream, and its error', async () => {
      const { caller } = await start(async () => {
        const file = openFile(objectMode).on('data', () => {})
        await once(file, 'data')
        void net.sleep(10).then(() => file.push('rest'))
        void net.sleep(20).then(() => file.destroy(new Error('the disk is gone')))
        return pipeline(file, new PassThrough({ objectMode }), () => {})
      })
      const items = caller.streamCb('files', 'download', [])
      expect(Buffer.from((await net.run(items.next())).value as string).toString()).toBe('rest')
      await expect(net.run(items.next())).rejects.toThrow('the disk is gone')
    })

    it('an upload is whole if its listener was added just before the call', async () => {
      const { upload } = await start()
      expect(await upload(openFile(objectMode).on('data', () => {}))).toBe('start end')
    })

    it('an upload is whole if its first chunk was put back', async () => {
      const { upload } = await start()
      const file = openFile(objectMode)
      const [chunk] = await once(file, 'data')
      file.unshift(chunk)
      expect(await upload(file)).toBe('start end')
    })

    it('an upload has the rest of a PassThrough that the program writes itself', async () => {
      const { caller } = await start()
      const log = new PassThrough({ objectMode }).on('data', () => {})
      log.write('old')
      await new Promise(setImmediate)
      const call = caller.callCb('files', 'save', [log])
      log.end('new')
      expect(await net.run(call)).toBe('new')
    })
  })

  it('an upload is whole if it gets a listener after its first bytes were put back', async () => {
    const { upload } = await start()
    const file = openFile()
    await once(file, 'readable')
    file.unshift(file.read(2))
    await new Promise(setImmediate)
    expect(await upload(file.on('data', () => {}))).toBe('start end')
  })

  it('an upload has the rest of a paused stream whose header was skipped', async () => {
    const { upload } = await start()
    const file = openFile()
    file.read(2)
    expect(await upload(file)).toBe('art end')
  })

  it('an upload has the rest of a live feed that is piped into a PassThrough', async () => {
    const { upload } = await start()
    const feed = openFile().on('data', () => {})
    await once(feed, 'data')
    expect(await upload(feed, feed.pipe(new PassThrough()))).toBe(' end')
  })

  describe.each([
    ['a PassThrough', () => new PassThrough()],
    ['a transform', () => new Transform({ transform: (chunk, _encoding, done) => done(null, chunk) })],
  ])('an upload of %s', (_kind, create) => {
    it('fails if a listener has received the start of its source', async () => {
      const { upload } = await start()
      const file = openFile()
      const step = file.pipe(create()).on('data', () => {})
      await once(step, 'data')
      await expect(upload(file, step)).rejects.toThrow(REMEDY)
    })

    it('fails if a new listener has received what the program wrote just before the call', async () => {
      const { upload } = await start()
      const step = create().on('data', () => {})
      step.read(0)
      step.write('lost')
      const file = openFile()
      await expect(upload(file, file.pipe(step))).rejects.toThrow(REMEDY)
    })

    it('fails if it has been read to its end', async () => {
      const { upload } = await start()
      const step = create().end('all')
      await textOf(step)
      await expect(upload(openFile(), step)).rejects.toThrow(REMEDY)
    })

    it('is whole if it gets a listener after its first bytes were put back', async () => {
      const { upload } = await start()
      const file = openFile()
      const step = file.pipe(create())
      await once(step, 'readable')
      step.unshift(step.read(2))
      await new Promise(setImmediate)
      step.on('data', () => {})
      expect(await upload(file, step)).toBe('start end')
    })
  })

  it('an upload has the rest of a queue of objects from which another loop takes items', async () => {
    const { upload } = await start()
    const queue = openFile(true)
    await queue[Symbol.asyncIterator]().next()
    expect(await upload(queue)).toBe(' end')
  })

  it('an upload fails if its socket has flowed to its end, as the output of an exited child process does', async () => {
    const { upload } = await start()
    const output = new Duplex({ read() {} })
    endFile(output)
    await once(output.resume(), 'end')
    await expect(upload(output)).rejects.toThrow(REMEDY)
  })

  it('an upload has the rest of an open socket whose greeting a listener has received', async () => {
    const { upload } = await start()
    const socket = new Duplex({ read() {} }).on('data', () => {})
    socket.push('hello')
    await once(socket, 'data')
    expect(await upload(socket.end())).toBe(' end')
  })

  it('a new readline interface gets the later lines of a feed that has another reader', async () => {
    const { upload } = await start()
    const input = openFile().on('data', () => {})
    await once(input, 'data')
    expect(await upload(input, createInterface({ input }))).toBe(' end')
  })
})
