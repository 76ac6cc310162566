/** Limits and errors on real sockets: failed sends, idle streams, invalid user input and admission control. */
import { createSocket } from 'node:dgram'
import { EventEmitter, once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { afterEach, describe, expect, it } from 'vitest'
import { tryParseHostPort } from '../../../src/base/address.ts'
import { isShoalError } from '../../../src/base/errors.ts'
import type { DatagramSocket } from '../../../src/base/runtime.ts'
import { Envelope } from '../../../src/membership/net/envelope.ts'
import { UdpTransport } from '../../../src/membership/net/udp-transport.ts'
import { encodeMessage } from '../../../src/membership/wire/encode.ts'
import { MembershipCluster } from '../../support/membership/membership-node.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const cluster = new MembershipCluster()
const opened: Socket[] = []
afterEach(async () => {
  for (const socket of opened.splice(0)) socket.destroy()
  await cluster.closeAll()
})

type SendCallback = (error: Error | null) => void

/** A fake UDP socket whose sends fail as the test specifies. */
class FailingSocket extends EventEmitter {
  outcome: { readonly code: string; readonly thrown: boolean } | undefined
  closed = 0

  send(...args: readonly unknown[]): void {
    const error = Object.assign(new Error(this.outcome?.code), { code: this.outcome?.code })
    if (this.outcome?.thrown) throw error
    ;(args.at(-1) as SendCallback)(this.outcome === undefined ? null : error)
  }

  address(): { address: string; family: string; port: number } {
    return { address: '127.0.0.1', family: 'IPv4', port: 1 }
  }

  close(done?: () => void): this {
    this.closed++
    done?.()
    return this
  }
}

const CODES = ['EPERM', 'ENETUNREACH', 'EHOSTUNREACH', 'ECONNREFUSED', 'ENOBUFS']
const TO = { host: '127.0.0.1', port: 9 }

describe('a packet that the OS does not accept', () => {
  it.each([false, true])(
    'is counted by error code, whether the error is thrown or reported later (thrown: %s)',
    (thrown) => {
      const socket = new FailingSocket()
      const transport = new UdpTransport(socket as unknown as DatagramSocket)
      for (const code of CODES) {
        socket.outcome = { code, thrown }
        transport.send(Uint8Array.of(1), TO)
      }
      socket.outcome = undefined
      transport.send(Uint8Array.of(1), TO)
      expect(transport.stats().sendErrorsByCode).toEqual(Object.fromEntries(CODES.map((code) => [code, 1])))
      expect(socket.closed).toBe(0)
    },
  )

  it('leaves a real socket usable after a closed port, an invalid port and an oversized packet', async () => {
    const transport = await UdpTransport.bind({ host: '127.0.0.1', port: 0 })
    const gone = createSocket('udp4').bind(0, '127.0.0.1')
    await once(gone, 'listening')
    const { port } = gone.address()
    gone.close()
    for (let i = 0; i < 20; i++) transport.send(Uint8Array.of(1), { host: '127.0.0.1', port })
    transport.send(Uint8Array.of(1), { host: '127.0.0.1', port: 0 })
    transport.send(new Uint8Array(70_000), { host: '127.0.0.1', port })
    await until('two codes', () => Object.keys(transport.stats().sendErrorsByCode).length >= 2, {
      show: () => transport.stats().sendErrorsByCode,
    })
    const arrived = new Promise<void>((resolve) =>
      transport.listen(
        () => resolve(),
        () => {},
      ),
    )
    transport.send(Uint8Array.of(1), { host: '127.0.0.1', port: transport.port })
    await arrived
    await transport.close()
  })
})

it('a UDP socket reports an error event and stays usable', async () => {
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  const transport = new UdpTransport(socket)
  const errors: Error[] = []
  const arrived = new Promise<void>((resolve) => {
    transport.listen(
      () => resolve(),
      (error) => errors.push(error),
    )
  })
  socket.emit('error', Object.assign(new Error('recvmsg ECONNREFUSED'), { code: 'ECONNREFUSED' }))
  expect(errors).toHaveLength(1)
  expect(transport.stats().sendErrorsByCode).toEqual({ ECONNREFUSED: 1 })
  transport.send(Uint8Array.of(1), { host: '127.0.0.1', port: transport.port })
  await arrived
  await transport.close()
})

it('a node can still join while another host leaves 1,100 answered streams open', async () => {
  const shop = { cluster: 'shop' }
  const a = await cluster.start('a', shop)
  const { host, port } = tryParseHostPort(a.membership.address)!
  const ping = new Envelope('shop').wrapRequest(encodeMessage({ type: 'ping', seqNo: 1, node: 'a', source: undefined }))
  const leaveOpen = async (): Promise<void> => {
    const socket = connect({ host, port, allowHalfOpen: true }).on('error', () => {})
    opened.push(socket)
    socket.write(ping)
    await once(socket, 'data')
  }
  for (let left = 1_100; left > 0; left -= 20) await Promise.all(Array.from({ length: 20 }, leaveOpen))
  const b = await cluster.start('b', shop)
  expect(await b.membership.join([a.membership.address])).toMatchObject([{ error: undefined }])
})

describe('idle streams', () => {
  function idleStreams(address: string, count: number): Socket[] {
    const { host, port } = tryParseHostPort(address)!
    const sockets = Array.from({ length: count }, () => connect({ host, port }).on('error', () => {}))
    opened.push(...sockets)
    return sockets
  }

  it('are closed after the stream timeout, which frees their slots for a join', async () => {
    const a = await cluster.start('a', { tuning: { streamTimeoutMs: 3_000 } })
    const [first] = idleStreams(a.membership.address, 200)
    await until('some were refused', () => a.membership.stats().streamsRefused > 0)
    await once(first!.resume(), 'close')
    const b = await cluster.start('b')
    expect(await b.membership.join([a.membership.address])).toMatchObject([{ error: undefined }])
  })
})

describe('broadcasts and pings', () => {
  it('a broadcast that does not fit into a packet is rejected with its size and the limit', async () => {
    const a = await cluster.start('a')
    const limit = 1_400 - 6 - 4 - 1 // Minus the label 'test', the header of a one-part compound, and the type byte.
    a.membership.broadcast({ key: 'k', bytes: new Uint8Array(limit) })
    let failure: unknown
    try {
      a.membership.broadcast({ key: 'k', bytes: new Uint8Array(limit + 1) })
    } catch (error) {
      failure = error
    }
    expect(isShoalError(failure, 'TOO_LARGE')).toBe(true)
    expect((failure as Error).message).toBe(`the broadcast 'k' has ${limit + 1} bytes; the limit is ${limit}`)
    expect(a.membership.stats().queued.userMessages).toBe(0)
  })

  it('a ping resolves with the round-trip time', async () => {
    const [a] = await cluster.form('a', 'b')
    const rtt = await a!.membership.ping('b', { timeout: 20_000 })
    expect(rtt).toBeGreaterThan(0)
    expect(a!.membership.member('b')).toMatchObject({ udpReachable: true, rtt: expect.any(Number) })
    expect(await a!.membership.ping('a', { timeout: 20_000 })).toBeGreaterThan(0)
  })

  it('a ping rejects for an unknown member, an invalid timeout, a missing ack and a closed node', async () => {
    const [a, b] = await cluster.form('a', 'b')
    await b!.membership.close()
    const reasons = [a!.membership.ping('nobody'), a!.membership.ping('b', { timeout: 0 }), a!.membership.ping('b')]
    const codes = await Promise.all(reasons.map(async (ping) => ((await rejection(ping)) as { code: string }).code))
    expect(codes).toEqual(['INVALID_ARGUMENT', 'INVALID_ARGUMENT', 'UNREACHABLE'])
    const last = a!.membership.ping('b', { timeout: 60_000 })
    await a!.membership.close()
    expect(await rejection(last)).toMatchObject({ code: 'CLOSED' })
    expect(await rejection(a!.membership.ping('b'))).toMatchObject({ code: 'CLOSED' })
  })
})

describe('admission control', () => {
  it('a node that admitMerge refuses learns the reason, and neither node lists the other', async () => {
    const a = await cluster.start('a', {
      admitMerge: async ({ members }) => (members[0]?.tags['zone'] === 'eu' ? true : 'not of this zone'),
    })
    const b = await cluster.start('b', { tags: { zone: 'us' } })
    const c = await cluster.start('c', { tags: { zone: 'eu' } })
    const [refused] = await b.membership.join([a.membership.address])
    expect(refused?.error).toBe('the peer replied with an error: merge refused: not of this zone')
    expect([a.view(), b.view()]).toEqual([{ a: 'alive' }, { b: 'alive' }])
    expect((await c.membership.join([a.membership.address]))[0]?.error).toBeUndefined()
    expect(a.view()).toEqual({ a: 'alive', c: 'alive' })
  })

  it('a throwing admitMember hook is reported and keeps the member out, even if others gossip it', async () => {
    const a = await cluster.start('a', {
      admitMember: ({ name }) => {
        if (name === 'bad') throw new Error('no such thing')
        return true
      },
    })
    const b = await cluster.start('b')
    const bad = await cluster.start('bad')
    await b.membership.join([a.membership.address])
    await bad.membership.join([b.membership.address])
    await until('a was told of it', () => a.notices.some(({ kind }) => kind === 'hook-failed'))
    expect(b.view()).toEqual({ a: 'alive', b: 'alive', bad: 'alive' })
    expect(a.view()).toEqual({ a: 'alive', b: 'alive' })
  })

  it.each([true, false])(
    'a join waits for the asynchronous admitMember hook of the joining node (verdict: %s)',
    async (verdict) => {
      const a = await cluster.start('a')
      const b = await cluster.start('b', { admitMember: () => new Promise((settle) => setImmediate(settle, verdict)) })
      const [report] = await b.membership.join([a.membership.address])
      expect(report?.error).toBe(verdict ? undefined : 'answered, but no other node is alive there')
      expect(b.view()).toEqual(verdict ? { a: 'alive', b: 'alive' } : { b: 'alive' })
    },
  )

  it('a node outside the allow list cannot join, and its traffic is counted as dropped', async () => {
    const a = await cluster.start('a', { allow: ['10.0.0.0/8'] })
    const b = await cluster.start('b')
    expect((await b.membership.join([a.membership.address]))[0]?.error).toBeDefined()
    expect(a.view()).toEqual({ a: 'alive' })
    expect(a.membership.stats().drops['not-allowed']).toBeGreaterThan(0)
  })
})
