/** Streams and uploads between the latest release and this version, on loopback. */

import { once } from 'node:events'
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.ts'
import * as current from '../../src/index.ts'
import { importRelease, isInHistory, LATEST_RELEASE } from '../support/package/released-versions.ts'

type Version = typeof current

const EVENT_SOURCE = { accept: 'text/event-stream', 'cache-control': 'no-cache', pragma: 'no-cache' }

function contractOf({ defineService, method, stream }: Version) {
  return defineService(
    'files',
    { version: '1.0.0' },
    {
      put: method({ http: 'PUT /file', input: z.void(), upload: true }),
      feed: stream<[], number>({ http: 'GET /feed', timeout: Number.POSITIVE_INFINITY }),
    },
  )
}

describe.skipIf(!isInHistory(LATEST_RELEASE))(`streams between release ${LATEST_RELEASE} and this version`, () => {
  const nodes: current.ShoalNode[] = []
  let released: Version

  beforeAll(async () => {
    released = (await importRelease(LATEST_RELEASE)) as Version
  })
  afterEach(() => Promise.all(nodes.splice(0).map((node) => node.close())))

  async function start(providing: Version, calling: Version) {
    const options = { cluster: 'mixed-streams', bind: '127.0.0.1:0' }
    const provider = await providing.createNode({ ...options, name: 'provider' })
    const caller = await calling.createNode({ ...options, name: 'caller', seeds: [provider.address] })
    nodes.push(provider, caller)
    const upload = { size: 0, remainingMs: 0 }
    const service = await provider.provide(contractOf(providing), {
      async put(_input, bytes) {
        for await (const chunk of bytes) upload.size += chunk.length
        upload.remainingMs = providing.currentCall()!.remaining()
      },
      async *feed() {
        const { drainSignal } = providing.currentCall()!
        yield 1
        if (!drainSignal.aborted) await once(drainSignal, 'abort')
      },
    })
    await caller.waitForServices(['files'])
    return { caller, service, upload }
  }

  it('a released provider accepts an upload whose deadline is more than a day away', async () => {
    const { caller, upload } = await start(released, current)
    const request = new Request('http://shop.test/file', { method: 'PUT', body: 'four' })
    expect((await createGateway(caller, [contractOf(current)]).fetch(request)).status).toBe(204)
    expect(upload.size).toBe(4)
    expect(upload.remainingMs).toBeGreaterThan(86_400_000)
  })

  it('an EventSource can reconnect after a released provider has ended a feed because of a drain', async () => {
    const { caller, service } = await start(released, current)
    const request = new Request('http://shop.test/feed', { headers: EVENT_SOURCE })
    let text = ''
    for await (const chunk of (await createGateway(caller, [contractOf(current)]).fetch(request)).body ?? []) {
      text += Buffer.from(chunk).toString()
      if (text.endsWith('data: 1\n\n')) void service.pause()
    }
    // There is no reserved ID, which would stop the reconnect.
    expect(text.replaceAll(/^:\n\n/gm, '')).toMatch(
      /^data: 1\n\nevent: error\ndata: \{.*"status":503.*draining.*\}\n\n$/,
    )
  })

  it('a released caller sees a normal end when a drain ends the stream', async () => {
    const { caller, service } = await start(current, released)
    const items: unknown[] = []
    for await (const item of caller.streamCb('files', 'feed', [])) if (items.push(item) === 1) void service.pause()
    expect(items).toEqual([1])
  })
})
