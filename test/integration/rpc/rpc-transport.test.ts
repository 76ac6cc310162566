import { connect, type Socket } from 'node:net'
import { afterEach, describe, expect, it } from 'vitest'
import type { Peers } from '../../../src/rpc/channel/caller/peers.ts'
import { type Dial, dialTcp, type LinkHandler } from '../../../src/rpc/channel/socket.ts'
import { MsgpackCodec } from '../../../src/rpc/codec/codec.ts'
import { encodeRequestHead, NO_HEADERS } from '../../../src/rpc/wire/envelope.ts'
import { FrameKind } from '../../../src/rpc/wire/frame.ts'
import { INLINE_METHOD } from '../../../src/rpc/wire/method-table.ts'
import { newBudget } from '../../support/budgets.ts'
import { failureOf, RpcTestbed, request, welcomeFrame } from '../../support/rpc/rpc-transport.ts'
import { bodyOf } from '../../support/rpc/scripted-callee.ts'
import { ScriptedServices } from '../../support/rpc/scripted-services.ts'
import { rawFrame } from '../../support/rpc/session-pair.ts'
import { newServer, transportOf } from '../../support/rpc/transport.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

describe('calls over one connection', () => {
  it("return the callee's result for all types, and carry headers and the deadline", async () => {
    const { candidate, dispatcher } = await testbed.callee()
    const { peers, evidence } = testbed.caller()
    const args = ['x', 1n << 70n, new Date(5), new Map([[1, new Set(['a'])]]), new Uint8Array([1, 2]), undefined]
    expect(await peers.attempt(candidate, request('echo', args, { headers: { traceparent: 'tp' } }))).toStrictEqual(
      args,
    )
    const arrived = dispatcher.arrived[0]?.call
    expect(arrived?.caller.node).toBe('caller')
    expect(arrived?.caller.address).toMatch(/^127\.0\.0\.1:\d+$/)
    expect(arrived?.headers['traceparent']).toBe('tp')
    expect((arrived?.deadlineAt ?? 0) - performance.now()).toBeGreaterThan(5_000)
    expect(evidence).toEqual([{ node: 'callee', evidence: 'answered' }])
  })

  it('dial once, however many calls wait for the connection', async () => {
    let dials = 0
    const { candidate } = await testbed.rawServer((socket) => {
      dials++
      socket.once('data', () => socket.write(welcomeFrame()))
    })
    const { peers } = testbed.caller()
    await Promise.all(Array.from({ length: 50 }, () => peers.attempt(candidate, request('m', [], { cast: true }))))
    expect(dials).toBe(1)
  })

  it('deliver a one-way call whose caller closes at once, and let it keep running', async () => {
    const { candidate, dispatcher } = await testbed.callee()
    const { peers } = testbed.caller()
    await peers.attempt(candidate, request('echo'))
    const held = peers.attempt(candidate, request('hold'))
    await peers.attempt(candidate, request('hold', ['cast'], { cast: true }))
    const [failure] = await Promise.all([failureOf(held), peers.close()])
    expect(failure.slice(0, 2)).toEqual(['CLOSED', 'maybe'])
    await dispatcher.until(() => dispatcher.arrived[1]?.cancelled.length === 1)
    expect(dispatcher.arrived.map(({ cancelled }) => cancelled)).toEqual([[], ['caller-lost'], []])
  })

  it('end a one-way call whose caller is gone at its deadline or when the server closes', async () => {
    const { candidate, dispatcher, server } = await testbed.callee()
    const { peers } = testbed.caller()
    await peers.attempt(candidate, request('hold', ['long'], { cast: true }))
    // The connection is open now, so this request is sent at once with 200 ms to live.
    const now = performance.now()
    await peers.attempt(candidate, request('hold', ['short'], { cast: true, deadlineAt: now + 200 }), now)
    await dispatcher.until(() => dispatcher.arrived.length === 2)
    await peers.close()
    await dispatcher.until(() => dispatcher.arrived[1]?.cancelled.length === 1)
    expect(dispatcher.arrived.map(({ cancelled }) => cancelled)).toEqual([[], ['deadline']])
    await server.close({ graceMs: 0 })
    expect(dispatcher.arrived[0]?.cancelled).toEqual(['caller-lost'])
  })
})

describe('a call to a failing peer', () => {
  it('is refused while nothing listens, and succeeds after the backoff once the peer is back', async () => {
    const { candidate, server } = await testbed.callee()
    await server.close({ graceMs: 0 })
    const { peers, evidence } = testbed.caller({ backoffMs: 1, backoffMsMax: 1 })
    await failureOf(peers.attempt(candidate, request('echo')))
    expect(evidence).toEqual([{ node: 'callee', evidence: 'refused' }])
    const port = Number(candidate.address.split(':')[1])
    const server2 = newServer(transportOf({ cluster: 'test', node: 'callee', bootId: 'callee-1' }), {
      services: new ScriptedServices(({ settle }) => settle({ ok: true, value: 'back' })),
    })
    await server2.listen({ host: '127.0.0.1', port })
    let value: unknown
    while (value === undefined) value = await peers.attempt(candidate, request('echo')).catch(() => undefined)
    expect(value).toBe('back')
    await server2.close({ graceMs: 0 })
  })

  it('fails with UNREACHABLE, not executed, if another protocol listens on the port', async () => {
    const { candidate } = await testbed.rawServer((socket) => socket.write('HTTP/1.1 400 Bad Request\r\n\r\n'))
    const { peers } = testbed.caller()
    expect((await failureOf(peers.attempt(candidate, request('echo')))).slice(0, 2)).toEqual(['UNREACHABLE', 'no'])
  })

  it('is not executed if the hello is unanswered: UNREACHABLE after connectMs, DEADLINE_EXCEEDED before', async () => {
    const { candidate } = await testbed.rawServer(() => {})
    const { peers, evidence } = testbed.caller({ connectMs: 250 })
    const patient = failureOf(peers.attempt(candidate, request('echo')))
    const hasty = failureOf(peers.attempt(candidate, request('echo', [], { deadlineAt: performance.now() + 60 })))
    expect((await hasty).slice(0, 2)).toEqual(['DEADLINE_EXCEEDED', 'no'])
    expect((await patient).slice(0, 2)).toEqual(['UNREACHABLE', 'no'])
    // Without this evidence, calls that expire before `connectMs` would be routed to that peer forever.
    expect(evidence).toEqual([{ node: 'raw', evidence: 'silent' }])
  })

  it('fails with OVERLOADED when the peer stops reading, and the stalled connection is closed', async () => {
    const { candidate } = await testbed.rawServer((socket) => {
      socket.once('data', () => {
        socket.write(welcomeFrame())
        socket.pause()
      })
    })
    const { peers } = testbed.caller({ unsentBytesMax: 1_000_000, stallMs: 2_000, pingMs: 120_000 })
    // The requests are too small for fragments, so each is written to the socket at once.
    const payload = new Uint8Array(100_000)
    const codes: string[] = []
    const calls: Promise<unknown>[] = []
    await peers.attempt(candidate, request('m', [], { cast: true }))
    for (let i = 0; i < 240 && codes.length === 0; i++) {
      calls.push(
        failureOf(peers.attempt(candidate, request('m', [payload]))).then((f) => codes.push(`${f[0]} ${f[1]}`)),
      )
      await new Promise((resolve) => setImmediate(resolve))
    }
    expect(codes).toContain('OVERLOADED no')
    await Promise.all(calls)
    expect(new Set(codes)).toEqual(new Set(['OVERLOADED no', 'CONNECTION_LOST maybe']))
  })
})

describe('closing connections', () => {
  it('an idle connection is closed and dialled again when needed', async () => {
    const { candidate, server } = await testbed.callee()
    const { peers } = testbed.caller({ idleMs: 100 })
    await peers.attempt(candidate, request('echo'))
    while (server.stats().connections.length > 0) await new Promise((resolve) => setImmediate(resolve))
    expect(await peers.attempt(candidate, request('echo', [2]))).toEqual([2])
  })

  it('a call made while a failed connection is still closing uses a new connection', async () => {
    const { candidate } = await testbed.callee()
    const handlers: LinkHandler[] = []
    const dial: Dial = (address, handler, node) => {
      handlers.push(handler)
      return dialTcp(address, handler, node)
    }
    const { peers } = testbed.caller({}, { dial })
    await peers.attempt(candidate, request('echo'))
    const broken = rawFrame(FrameKind.hello, 0)
    handlers[0]?.handleBytes(broken, broken.length)
    expect(await peers.attempt(candidate, request('echo', ['x']))).toEqual(['x'])
    expect(handlers).toHaveLength(2)
  })

  it('a node at a new address gets a new connection, and the old connection finishes its calls', async () => {
    const old = await testbed.callee()
    const renewed = await testbed.callee()
    const { peers } = testbed.caller()
    const running = peers.attempt(old.candidate, request('hold'))
    await old.dispatcher.until(() => old.dispatcher.arrived.length === 1)
    expect(await peers.attempt(renewed.candidate, request('echo', ['new']))).toEqual(['new'])
    old.dispatcher.arrived[0]?.settle({ ok: true, value: 'old' })
    expect(await running).toBe('old')
    while (old.server.stats().connections.length > 0) await new Promise((resolve) => setImmediate(resolve))
  })

  it('at the connection limit an idle connection is evicted, but a busy one is not', async () => {
    const [first, second, third] = await Promise.all(['a', 'b', 'c'].map((node) => testbed.callee({}, node)))
    const { peers } = testbed.caller({ outgoingConnectionsMax: 2 })
    const held = failureOf(peers.attempt(first!.candidate, request('hold')))
    await peers.attempt(second!.candidate, request('echo'))
    expect(await peers.attempt(third!.candidate, request('echo', [3]))).toEqual([3])
    const heldToo = failureOf(peers.attempt(third!.candidate, request('hold')))
    while (second!.server.stats().connections.length > 0) await new Promise((resolve) => setImmediate(resolve))
    const refused = await failureOf(peers.attempt(second!.candidate, request('echo')))
    expect(refused.slice(0, 2)).toEqual(['OVERLOADED', 'no'])
    await peers.close()
    await Promise.all([held, heldToo])
  })
})

describe('a callee with connections that have not sent a hello', () => {
  it('serves a caller whose hello arrives byte by byte, and lists it as anonymous until then', async () => {
    const { candidate, dispatcher, server } = await testbed.callee()
    const hello = await recordHello(testbed.caller().peers, testbed)
    const socket = connect(Number(candidate.address.split(':')[1]), '127.0.0.1')
    const anonymous = () => server.stats().connections[0]
    for (const [i, byte] of hello.subarray(0, -1).entries()) {
      socket.write(Uint8Array.of(byte))
      await until('it came', () => anonymous()?.receivedBytes === i + 1)
    }
    expect(anonymous()).toMatchObject({ state: 'hello', caller: { node: '' } })
    socket.write(Buffer.concat([hello.subarray(-1), requestFrame(new Uint8Array([1, 2]))(1)]))
    await until('its call arrived', () => dispatcher.arrived.length === 1)
    expect(dispatcher.arrived[0]?.call.args).toEqual([new Uint8Array([1, 2])])
    expect(server.stats().connections).toMatchObject([{ state: 'serving', caller: { node: 'caller' } }])
    socket.write(requestFrame(new Uint8Array([3]))(2))
    await until('another came', () => dispatcher.arrived.length === 2)
    socket.destroy()
    await until('it is gone', () => server.stats().connections.length === 0)
    expect(server.stats().drops).toEqual({})
  })

  it('counts and removes a connection that closes before its hello', async () => {
    const { candidate, server } = await testbed.callee()
    const socket = connect(Number(candidate.address.split(':')[1]), '127.0.0.1')
    await until('it is in', () => server.stats().connections.length === 1)
    socket.destroy()
    await until('it is out', () => server.stats().connections.length === 0)
    expect(server.stats().drops).toEqual({ 'closed-before-hello': 1 })
  })

  it('accepts a new caller by evicting the oldest anonymous connection', async () => {
    const { candidate, server } = await testbed.callee({ anonymousConnectionsMax: 3 })
    const sockets: Socket[] = []
    for (let i = 0; i < 3; i++) {
      const socket = connect(Number(candidate.address.split(':')[1]), '127.0.0.1')
      sockets.push(socket.on('error', () => {}).resume())
      await until('it is in', () => server.stats().connections.length === i + 1)
    }
    const { peers } = testbed.caller()
    expect(await peers.attempt(candidate, request('echo', [1]))).toEqual([1])
    await until('the oldest is out', () => sockets[0]?.destroyed === true)
    expect(sockets.map(({ destroyed }) => destroyed)).toEqual([true, false, false])
    expect(server.stats().drops).toEqual({ 'too-many-connections': 1 })
    for (const socket of sockets) socket.destroy()
  })

  it('evicts an anonymous connection at the connection limit, but never one with running calls', async () => {
    const { candidate, dispatcher, server } = await testbed.callee({ incomingConnectionsMax: 2 })
    const [first, second, third] = ['first', 'second', 'third'].map((node) => testbed.caller({}, { node }).peers)
    const calls = [first!.attempt(candidate, request('hold'))]
    await dispatcher.until(() => dispatcher.arrived.length === 1)
    const anonymous = connect(Number(candidate.address.split(':')[1]), '127.0.0.1')
      .on('error', () => {})
      .resume()
    await until('it is in', () => server.stats().connections.length === 2)
    calls.push(second!.attempt(candidate, request('hold')))
    await dispatcher.until(() => dispatcher.arrived.length === 2)
    await until('the stranger is out', () => anonymous.destroyed)
    expect((await failureOf(third!.attempt(candidate, request('echo', [3])))).slice(0, 2)).toEqual([
      'UNREACHABLE',
      'no',
    ])
    for (const { settle } of [...dispatcher.arrived]) settle({ ok: true, value: 'there' })
    expect(await Promise.all(calls)).toEqual(['there', 'there'])
  })

  it('evicts the caller that has been idle longest, which reconnects without reporting a failure', async () => {
    const { candidate, server } = await testbed.callee({ incomingConnectionsMax: 3 })
    const callers = ['a', 'b', 'c', 'd', 'e'].map((node) => testbed.caller({}, { node }))
    const echo = async (at: number): Promise<void> => {
      expect(await callers[at]!.peers.attempt(candidate, request('echo', [at]))).toEqual([at])
    }
    const present = (): string[] => server.stats().connections.map(({ caller }) => caller.node)
    for (const at of [0, 1, 2, 3]) await echo(at)
    expect(present().toSorted()).toEqual(['b', 'c', 'd'])
    await echo(1)
    await echo(4)
    expect(present().toSorted()).toEqual(['b', 'd', 'e'])
    await echo(0)
    await echo(2)
    expect(server.stats().drops).toEqual({ 'too-many-connections': 4 })
    expect(callers.flatMap(({ evidence }) => evidence).filter(({ evidence }) => evidence !== 'answered')).toEqual([])
  })
})

describe('a callee whose calls finish together and exceed unsentBytesMax', () => {
  it('sends all replies to a caller that reads them', async () => {
    const { candidate, dispatcher, server } = await testbed.callee({ unsentBytesMax: 1_000_000 })
    const { peers } = testbed.caller()
    const calls = Array.from({ length: 30 }, () => peers.attempt(candidate, request('hold')))
    await dispatcher.until(() => dispatcher.arrived.length === 30)
    for (const { settle } of [...dispatcher.arrived]) settle({ ok: true, value: 'x'.repeat(1_000_000) })
    for (const value of await Promise.all(calls)) expect(value).toHaveLength(1_000_000)
    // On a slow machine, the caller's keepalive ping can arrive while the replies fill the socket.
    const { 'pongs-unread': _unread, ...drops } = server.stats().drops
    expect(drops).toEqual({})
  })
})

describe('a callee whose callers do not read', () => {
  it('stops reading their requests when the replies fill the memory budget, and serves a caller that reads', async () => {
    const budget = newBudget(64, 18)
    const { candidate, server } = await testbed.callee({}, 'callee', undefined, budget)
    const hello = await recordHello(testbed.caller().peers, testbed)
    const frame = requestFrame(new Uint8Array(200_000))
    const nonReaders = Array.from({ length: 4 }, () => {
      const socket = connect(Number(candidate.address.split(':')[1]), '127.0.0.1').on('error', () => {})
      socket.write(hello)
      for (let i = 0; i < 100; i++) socket.write(frame(i + 1))
      return socket.pause()
    })
    const unsent = (): number => server.stats().connections.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0)
    const { peers } = testbed.caller({}, { node: 'honest' })
    let most = 0
    await until('the budget is full', async () => {
      expect(await peers.attempt(candidate, request('echo', ['still']))).toEqual(['still'])
      most = Math.max(most, unsent())
      return budget.used >= 1
    })
    for (let i = 0; i < 200; i++) {
      expect(await peers.attempt(candidate, request('echo', [i]))).toEqual([i])
      most = Math.max(most, unsent())
    }
    // Without the budget, the total would be 80 MB.
    expect(most).toBeLessThan(24_000_000)
    expect(server.stats().drops).toEqual({})
    expect(await peers.attempt(candidate, request('echo', [1]))).toEqual([1])
    expect(server.stats().connections.some(({ caller }) => caller.node === 'honest')).toBe(true)
    for (const socket of nonReaders) socket.destroy()
    await until('the budget is released', () => budget.used === 0)
  })
})

describe('a caller that sends requests but does not read the replies', () => {
  it('is not served until it reads again, while other callers are still served', async () => {
    const { candidate, dispatcher, server } = await testbed.callee()
    const hello = await recordHello(testbed.caller().peers, testbed)
    const socket = connect(Number(candidate.address.split(':')[1]), '127.0.0.1').on('error', () => {})
    const big = 'x'.repeat(100_000)
    const asked = 1_000
    const served = new Set<unknown>()
    const answerAll = (): void => {
      for (const entry of dispatcher.arrived)
        if (entry.call.method === 'big' && !served.has(entry)) {
          served.add(entry)
          entry.settle({ ok: true, value: big })
        }
    }
    void dispatcher.until(() => {
      answerAll()
      return served.size === asked
    })
    socket.pause()
    socket.write(hello)
    const frame = requestFrame(new Uint8Array(1), 'big')
    for (let id = 1; id <= asked; id++) socket.write(frame(id))
    const { peers } = testbed.caller({}, { node: 'honest' })
    let before = -1
    await until('it is served no further', async () => {
      const was = before
      for (let i = 0; i < 50; i++) expect(await peers.attempt(candidate, request('echo', [i]))).toEqual([i])
      before = served.size
      return before > 0 && before === was
    })
    // The kernel buffers a few megabytes. All replies together would be 100 MB.
    expect(served.size).toBeLessThan(asked / 3)
    const waits = server.stats().connections.map(({ unsentBytes }) => unsentBytes)
    expect(Math.max(...waits)).toBeLessThan(2_000_000)
    let read = 0
    socket.on('data', ({ length }) => {
      read += length
    })
    socket.resume()
    await until('all of it is answered', () => read > asked * 100_000)
    expect(served.size).toBe(asked)
    socket.destroy()
  })
})

/** Records the hello that a caller sends to the node `callee`. */
async function recordHello(peers: Peers, bed: RpcTestbed): Promise<Buffer> {
  let taken: (hello: Buffer) => void = () => {}
  const hello = new Promise<Buffer>((resolve) => {
    taken = resolve
  })
  const { candidate } = await bed.rawServer((socket) => socket.once('data', (bytes: Buffer) => taken(bytes)))
  peers.attempt({ ...candidate, node: 'callee' }, request('x')).catch(() => {})
  return hello
}

function requestFrame(bytes: Uint8Array, method = 'echo'): (id: number) => Uint8Array {
  const codec = new MsgpackCodec()
  return (id) => {
    const names = { service: 's', method }
    const head = { cast: false, ttlMs: 120_000, methodId: INLINE_METHOD, names, headers: NO_HEADERS }
    const body = bodyOf((writer) => {
      encodeRequestHead(writer, head)
      writer.raw(codec.encode([bytes], 'args'))
    })
    return rawFrame(FrameKind.request, id, body)
  }
}

describe('an attempt that is refused before its handler runs', () => {
  it.each([
    ['its deadline has passed', 'DEADLINE_EXCEEDED', { deadlineAt: 0 }],
    ['its headers are too large', 'INVALID_ARGUMENT', { headers: { a: 'x'.repeat(20_000) } }],
    ['its arguments are not a list', 'INVALID_ARGUMENT', { args: { length: 1 } as never }],
  ])('is reported as not executed if %s', async (_condition, code, change) => {
    const { candidate, dispatcher } = await testbed.callee()
    const { peers } = testbed.caller()
    await expect(peers.attempt(candidate, request('echo', [], change))).rejects.toMatchObject({ code, executed: 'no' })
    expect(await peers.attempt(candidate, request('echo', [1]))).toEqual([1])
    expect(dispatcher.arrived).toHaveLength(1)
  })

  it('is reported as not executed if the caller has closed', async () => {
    const { candidate } = await testbed.callee()
    const { peers } = testbed.caller()
    await peers.close()
    await expect(peers.attempt(candidate, request('echo'))).rejects.toMatchObject({ code: 'CLOSED', executed: 'no' })
  })
})
