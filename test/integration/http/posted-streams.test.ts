/** Which streams of server-sent events a shutdown waits for. */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { closeOnSignal, createClient } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

describe('during a shutdown', () => {
  it.each([
    { subject: 'node', shutdown: {}, posted: 'first last' },
    { subject: 'client', shutdown: {}, posted: 'first last' },
    { subject: 'node', shutdown: { drainEventStreams: false }, posted: 'first' },
  ])('a $subject with $shutdown sends $posted to a POST', async ({ subject, shutdown, posted }) => {
    const node = await nodes.start('gateway')
    await using client = await createClient({ cluster: nodes.cluster, seeds: [node.address] })
    const responses = new Map<string | undefined, ServerResponse>()
    const server = createServer(({ method }, response) => {
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write('first')
      responses.set(method, response)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const closed = gate()
    const limits = { server, exit: false, delay: 0, drain: 600_000, afterClose: () => closed.open(), ...shutdown }
    onTestFinished(closeOnSignal(subject === 'node' ? node : client, ['SIGUSR2'], limits))
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const replies = await Promise.all(['POST', 'GET'].map((method) => fetch(url, { method })))

    process.emit('SIGUSR2', 'SIGUSR2')
    await until('the server drains', () => !server.listening)
    // The shutdown chooses the streams to end after one timer and one I/O poll, which it has already scheduled.
    await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 0))
    const post = responses.get('POST')
    if (post?.writableEnded === false) post.end(' last')
    expect(await Promise.all(replies.map((reply) => reply.text()))).toEqual([posted, 'first'])
    await closed.opened
  })
})
