/** Resolves `k8s://` seeds against a mock API server, for the certificates and replies that a real server rarely has. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import tls from 'node:tls'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { type Clock, systemClock, type Timer } from '../../../src/base/clock.ts'
import { SeedLookup } from '../../../src/membership/seeds/seed-lookup.ts'
import { TestResolver, v6Missing } from '../../support/network/test-resolver.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { until } from '../../support/until.ts'

const POD = '127.1.0.1'
const root = new CertificateAuthority('company')
const intermediate = new CertificateAuthority('cluster', root)

/** A clock that moves only when the test says so, while the sockets stay real. */
class SteppedClock {
  now = 0
  readonly timers = new Map<Timer, { readonly at: number; readonly callback: () => void }>()
  readonly clock: Clock = {
    ...systemClock,
    monotonicMs: () => this.now,
    wallMs: () => this.now,
    setTimeout: (callback, ms) => {
      const timer = { ref: () => {}, unref: () => {} }
      this.timers.set(timer, { at: this.now + ms, callback })
      return timer
    },
    clearTimer: (timer) => void this.timers.delete(timer as Timer),
  }

  moveTo(now: number): void {
    this.now = now
    for (const [timer, { at, callback }] of this.timers) if (at <= now && this.timers.delete(timer)) callback()
  }

  untilTimerAt(time: number): Promise<unknown> {
    return until(`a timer is set for ${time} ms`, () => [...this.timers.values()].some(({ at }) => at === time))
  }
}

interface Setup {
  readonly host?: string
  readonly ca?: string
  readonly identity?: Identity
  /** The replies to the first requests. Further requests get one pod. */
  readonly replies?: readonly ((response: ServerResponse) => void)[]
}

afterEach(() => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

async function startApi({ host = '127.0.0.1', ca = root.ca, identity, replies = [] }: Setup) {
  const time = new SteppedClock()
  const requestTimes: number[] = []
  const server = createServer(identity ?? root.issue({ addresses: [host] }), (_, response) => {
    const reply = replies[requestTimes.push(time.now) - 1]
    if (reply === undefined) response.end(JSON.stringify({ items: [{ status: { podIP: POD } }] }))
    else reply(response)
  })
  await once(server.listen(0, host), 'listening')
  const folder = temporaryFolder()
  for (const [name, text] of Object.entries({ token: 'token', namespace: 'shop', 'ca.crt': ca }))
    writeFileSync(join(folder, name), text)
  vi.stubEnv('KUBERNETES_SERVICE_HOST', host)
  vi.stubEnv('KUBERNETES_SERVICE_PORT', `${(server.address() as AddressInfo).port}`)
  const addressing = { defaultPort: 1, isOwn: () => false, reaches: () => true }
  const lookup = new SeedLookup({ clock: time.clock, resolver: new TestResolver(), random: () => 0, ...addressing })
  onTestFinished(() => {
    lookup.close()
    server.close().closeAllConnections()
  })
  /** Resolves with the address of the pod, or with the error. */
  const find = async (selector = 'app=shop'): Promise<string | undefined> => {
    const { targets, failures } = await lookup.find([`k8s://${selector}?serviceAccountPath=${folder}`])
    return failures[0]?.error ?? targets[0]?.address.host
  }
  return { time, requestTimes, lookup, find }
}

function retryAfter(value: string, status = 429): (response: ServerResponse) => void {
  return (response) => response.writeHead(status, { 'retry-after': value }).end('{"message":"busy"}')
}

describe('the certificate of the API server', () => {
  const addresses = ['127.0.0.1']

  it.each([
    ['alone', intermediate.ca],
    ['in a bundle', `${new CertificateAuthority('old').ca}\n# Cluster\n${intermediate.ca}`.replaceAll('\n', '\r\n')],
  ])('is accepted if ca.crt has the intermediate CA that issued it, %s', async (_, ca) => {
    const { find } = await startApi({ ca, identity: intermediate.issue({ addresses }) })
    expect(await find()).toBe(POD)
  })

  it.each([
    ['the root above the CA in ca.crt issued it', root.issue({ addresses })],
    ['it is for another address', intermediate.issue({ addresses: ['127.0.0.2'] })],
    ['it has expired', intermediate.issue({ addresses, validMs: [-120_000, -60_000] })],
  ])('is rejected before the token is sent if %s', async (_, identity) => {
    const { find, requestTimes } = await startApi({ ca: intermediate.ca, identity })
    expect(await find()).toContain('ca.crt belongs to this cluster')
    expect(requestTimes).toEqual([])
  })

  it.skipIf(v6Missing() !== undefined).each([
    ['::1', POD],
    ['::2', 'ca.crt belongs to this cluster'],
  ])('for %s is compared with ::1 even if Node.js matches no IPv6 address', async (address, result) => {
    const { checkServerIdentity } = tls
    // The affected releases convert an IPv6 address to an empty host name.
    vi.spyOn(tls, 'checkServerIdentity').mockImplementation((_, certificate) => checkServerIdentity('', certificate))
    const { find } = await startApi({ host: '::1', identity: root.issue({ addresses: [address] }) })
    expect(await find()).toContain(result)
  })
})

describe('a listing', () => {
  it('is aborted after 30 s in total, although the server keeps sending', async () => {
    const responses: ServerResponse[] = []
    const keep = (response: ServerResponse): void => void responses.push(response)
    const { find, time } = await startApi({ replies: [keep, keep] })
    void find()
    await until('the first page is requested', () => responses.length === 1)
    time.moveTo(20_000)
    responses[0]?.end('{"items":[],"metadata":{"continue":"2"}}')
    await until('the second page is requested', () => responses.length === 2)
    time.moveTo(29_000)
    await new Promise((resolve) => responses[1]?.write('{"items":[', resolve))
    const result = find()
    await time.untilTimerAt(34_000)
    time.moveTo(30_000)
    expect(await result).toContain('not finished within 30000 ms')
    await until('the connection is closed', () => responses[1]?.destroyed === true)
    expect(await find()).toBe(POD)
  })

  it.each([429, 503])('waits for a short Retry-After of the status %i, and then succeeds', async (status) => {
    const { find, time, requestTimes } = await startApi({ replies: [retryAfter('2', status)] })
    const result = find()
    await time.untilTimerAt(2_000)
    time.moveTo(2_000)
    expect(await result).toBe(POD)
    expect(requestTimes).toEqual([0, 2_000])
    await until('no timer is left', () => time.timers.size === 0)
  })

  it.each([
    ['45', 45_000],
    [new Date(45_000).toUTCString(), 45_000],
    ['86400', 300_000],
  ])('fails without a request, for any selector, during a Retry-After of %s', async (value, endsAt) => {
    const { find, time, requestTimes } = await startApi({ replies: [retryAfter(value)] })
    expect(await find()).toMatch(/answered 429 \(busy\).*Retry-After/)
    time.moveTo(endsAt - 10_000)
    expect([await find(), await find('app=blog')]).toEqual(Array(2).fill(expect.stringContaining('answered 429')))
    time.moveTo(endsAt)
    expect(await find()).toBe(POD)
    expect(requestTimes).toEqual([0, endsAt])
  })

  it('retries once a second after a Retry-After of 0, and reports the status before the lookup times out', async () => {
    const { find, time, requestTimes } = await startApi({ replies: Array(10).fill(retryAfter('0')) })
    const result = find()
    for (const at of [1_000, 2_000, 3_000, 4_000]) await time.untilTimerAt(at).then(() => time.moveTo(at))
    expect(await result).toContain('answered 429')
    expect(requestTimes).toEqual([0, 1_000, 2_000, 3_000, 4_000])
  })

  it.each([
    ['soon', 429],
    ['-1', 429],
    ['60', 403],
  ])('ignores a Retry-After of %s with the status %i', async (value, status) => {
    const { find } = await startApi({ replies: [retryAfter(value, status)] })
    expect([await find(), await find()]).toEqual([expect.stringContaining(`answered ${status}`), POD])
  })

  it('stops waiting for Retry-After when the node closes', async () => {
    const { find, time, lookup, requestTimes } = await startApi({ replies: [retryAfter('2')] })
    const result = find()
    await time.untilTimerAt(2_000)
    lookup.close()
    expect([await result, await find()]).toEqual(Array(2).fill(expect.stringContaining('aborted')))
    expect(requestTimes).toEqual([0])
    await until('no timer is left', () => time.timers.size === 0)
  })
})
