/** Makes a fixed number of small calls with or without headers. It reads no clock, so only the calls take time. */
import { randomBytes, randomUUID } from 'node:crypto'
import { defineService, method, type ShoalNode } from '../../src/index.js'
import { SMALL } from './load.js'
import type { HeaderLoad, HeaderPath } from './protocol.js'

/** The header values are created in advance, because creating them is not part of the cost of a call. */
const VALUE_COUNT = 1_024
let values: readonly (readonly [requestId: string, traceparent: string])[] | undefined

export async function runHeaderLoad(node: ShoalNode, { service, path, calls, inFlight }: HeaderLoad): Promise<void> {
  values ??= Array.from({ length: VALUE_COUNT }, () => [randomUUID(), `00-${hex(16)}-${hex(8)}-01`])
  const pool = values
  const stub = node.stub(defineService(service, { version: '1.0.0' }, { echo: method<[value: object], object>() }))
  let left = calls
  const headers = (): Record<string, string> => {
    const [requestId, traceparent] = pool[left % VALUE_COUNT] ?? ['', '']
    return { 'x-request-id': requestId, traceparent }
  }
  const paths: Readonly<Record<HeaderPath, () => Promise<unknown>>> = {
    callCb: () => node.callCb(service, 'echo', [SMALL]),
    'callCb with headers': () => node.callCb(service, 'echo', [SMALL], { headers: headers() }),
    stub: () => stub.echo(SMALL),
    'stub with headers': () => stub.$with({ headers: headers() }).echo(SMALL),
  }
  const call = paths[path]
  const loop = async (): Promise<void> => {
    while (left-- > 0) await call()
  }
  await Promise.all(Array.from({ length: inFlight }, loop))
}

function hex(bytes: number): string {
  return randomBytes(bytes).toString('hex')
}
