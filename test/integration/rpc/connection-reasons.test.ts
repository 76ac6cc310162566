/** The `reason` of a call whose connection could not be opened. `shoal doctor` relies on it instead of on the message. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { afterEach, describe, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { readRefusedHello } from '../../../src/rpc/channel/caller/requests.ts'
import { resolveCodec } from '../../../src/rpc/codec/codec.ts'
import { detailsToPayload } from '../../../src/rpc/codec/remote-payload.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import type { ChannelSecurity } from '../../../src/rpc/tls/channel-security.ts'
import { KeySecurity } from '../../../src/rpc/tls/key-security.ts'
import { ByteWriter } from '../../../src/rpc/wire/bytes.ts'
import { encodeErrorHead } from '../../../src/rpc/wire/envelope.ts'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

const authority = new CertificateAuthority()
const valid = (name: string): ChannelSecurity =>
  new CertificateSecurity({ ...authority.issue({ names: [name] }), ca: authority.ca })
const expired = (name: string): ChannelSecurity =>
  new CertificateSecurity({ ...authority.issue({ names: [name], validMs: [-60_000, -1_000] }), ca: authority.ca })
const keys = (): ChannelSecurity => new KeySecurity([new Uint8Array(32).fill(1)], 'test')

async function failedCalls(caller: ChannelSecurity | undefined, security: ChannelSecurity): Promise<unknown[]> {
  const { candidate } = await testbed.callee({}, 'callee', security)
  const { peers } = testbed.caller({}, caller === undefined ? {} : { security: caller })
  const call = (): Promise<unknown> => peers.attempt(candidate, request('echo')).catch((error: unknown) => error)
  return [await call(), await call()]
}

describe('a failed handshake', () => {
  it.each([
    ['the caller does not use TLS', 'handshake-closed', () => undefined, () => valid('callee')],
    ['the caller uses keys', 'tls-wrong-key', keys, () => valid('callee')],
    ['the certificate of the callee has expired', 'tls-expired', () => valid('caller'), () => expired('callee')],
    ['the callee has the certificate of another node', 'tls-untrusted', () => valid('caller'), () => valid('other')],
    ['the caller has the certificate of another node', 'tls-refused', () => valid('other'), () => valid('callee')],
  ])('in which %s has the reason %s, also during the backoff', async (_what, reason, caller, callee) => {
    const failure = { code: 'UNREACHABLE', reason }
    expect(await failedCalls(caller(), callee())).toMatchObject([failure, failure])
  })

  it('names a shutdown as the first possible cause if the listener closes the connection', async () => {
    await using server = createServer((socket) => socket.once('data', () => socket.destroy())).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { candidate } = await testbed.callee()
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
    const call = testbed.caller().peers.attempt({ ...candidate, address }, request('echo'))
    await expect(call).rejects.toThrow('closed during the handshake: the peer may be shutting down')
  })

  it("reports that the caller's certificate was rejected, with the phrase that a caller with another codec searches for", async () => {
    const [failure] = await failedCalls(expired('caller'), valid('callee'))
    expect(failure).toMatchObject({
      reason: 'tls-own-certificate-rejected',
      message: expect.stringContaining('your certificate'),
    })
  })
})

describe('the error frame that refuses a hello', () => {
  const codec = resolveCodec('msgpack', {})

  function reasonOf(message: string, reason?: string): string {
    const writer = new ByteWriter(1_024)
    encodeErrorHead(writer, { code: 'UNREACHABLE', executed: 'no', message })
    const payload = reason === undefined ? [] : detailsToPayload(codec, { reason }, 1_024)
    const bytes = Uint8Array.from([...writer.bytes.subarray(0, writer.length), ...payload])
    return readRefusedHello({ bytes, start: 0, end: bytes.length }, codec).reason
  }

  it('is classified by its reason, whatever the message says', () => {
    expect(reasonOf('any text', 'tls-expired')).toBe('tls-own-certificate-rejected')
    expect(reasonOf("node name: this is 'certificate-service'", 'wrong-node')).toBe('hello-refused')
  })

  it('is classified by its message if it has no readable details', () => {
    expect(reasonOf('your certificate is revoked')).toBe('tls-own-certificate-rejected')
    expect(reasonOf('this node requires a certificate, and the caller showed none')).toBe('tls-refused')
    expect(reasonOf("codec: node b uses 'msgpack', the caller 'json'")).toBe('hello-refused')
  })
})
