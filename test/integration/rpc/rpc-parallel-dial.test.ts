/** Tests that a dial which gets no answer is raced by a second dial, in plaintext and with TLS. */
import { connect, type Socket } from 'node:net'
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { isTransportFailure } from '../../../src/rpc/api/call-failure.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import type { ChannelSecurity } from '../../../src/rpc/tls/channel-security.ts'
import { KeySecurity } from '../../../src/rpc/tls/key-security.ts'
import { rpcErrorOf } from '../../support/rpc/rpc-fakes.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

let authority: CertificateAuthority
beforeAll(() => {
  authority = new CertificateAuthority()
})

const keys = (): ChannelSecurity => new KeySecurity([new Uint8Array(32).fill(1)], 'test')
const certificate = (name: string): ChannelSecurity =>
  new CertificateSecurity({ ...authority.issue({ names: [name] }), ca: authority.ca })

describe.each<[string, (name: string) => ChannelSecurity | undefined]>([
  ['plaintext', () => undefined],
  ['keys', keys],
  ['certificates', certificate],
])('with %s', (kind, securityOf) => {
  /**
   * Starts a caller and a callee behind a proxy. `dropsReplies` selects the connections whose replies the proxy drops.
   */
  async function setup(dropsReplies: (index: number) => boolean) {
    // With this `connectMs` the callee regards every aborted handshake as a slow one.
    const callee = await testbed.callee({ connectMs: 0 }, 'callee', securityOf('callee'))
    const port = Number(callee.candidate.address.split(':')[1])
    const pairs: Socket[] = []
    const proxy = await testbed.rawServer((near) => {
      const index = pairs.length
      const far = connect(port, '127.0.0.1')
      pairs.push(far)
      near.on('data', (bytes) => void far.write(bytes))
      near.on('close', () => far.destroy())
      far.on('error', () => {}).on('data', (bytes) => void (dropsReplies(index) || near.write(bytes)))
      far.on('close', () => void (dropsReplies(index) || near.destroy()))
    })
    const limits = { connectMs: 1_000 }
    const security = securityOf('caller')
    const { peers } = testbed.caller(limits, security === undefined ? {} : { security })
    const candidate = { ...callee.candidate, address: proxy.candidate.address }
    return {
      callee,
      peers,
      candidate,
      call: (what: object = {}) => peers.attempt(candidate, request('echo', [1], what)),
    }
  }

  it('an unanswered dial is replaced by a parallel one, and the callee reports no fault', async () => {
    const { callee, peers, candidate } = await setup((index) => index === 0)
    const call = request('echo', [1])
    const first = await rpcErrorOf(peers.attempt(candidate, call))
    expect([first.code, first.executed, isTransportFailure(first)]).toEqual(['UNREACHABLE', 'no', true])
    // Retry as a call without another instance does. On a slow machine the second dial may time out as well.
    const retry = (): Promise<unknown> => peers.attempt(candidate, call).catch(() => undefined)
    expect(await until('the call succeeds', retry, { within: 60_000 })).toEqual([1])
    await until('the first is closed', () => {
      const { connections, drops } = callee.server.stats()
      return connections.length === 1 && (kind === 'plaintext' || (drops['tls-given-up'] ?? 0) > 0)
    })
    await until('the caller has one connection left', () => peers.stats().connections === 1)
    expect(callee.faults).toEqual([])
  })
})
