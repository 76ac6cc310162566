/** Builds request bodies byte by byte, and gateways in virtual time that receive them. */
import { onTestFinished } from 'vitest'
import { createGateway, type GatewayOptions } from '../../../src/http/index.ts'
import { type Contract, defineService } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

type Definition = Contract['methods'][string]
type Body = NonNullable<RequestInit['body']>

export interface Outcome {
  readonly status: number
  readonly headers: Headers
  readonly code?: string
  readonly detail?: string
  /** The input of the handler, if it has run. */
  readonly input: unknown
  /** The content of an upload, if the handler has read the stream to its end. */
  readonly bytes: Buffer | undefined
}

export interface BodyGateway {
  readonly net: TestNetwork
  readonly gateway: ReturnType<typeof createGateway>
  post(body: Body, headers?: Record<string, string>, path?: string): Promise<Outcome>
}

export const MULTIPART: Record<string, string> = { 'content-type': 'multipart/form-data; boundary=XyZ' }
export const URL_ENCODED: Record<string, string> = { 'content-type': 'application/x-www-form-urlencoded' }
export const JSON_BODY: Record<string, string> = { 'content-type': 'application/json' }

/** Creates a gateway for one method, whose handler records its arguments. */
export async function bodyGateway(
  definition: Definition,
  options: GatewayOptions = {},
  isRemote = false,
): Promise<BodyGateway> {
  const net = createTestNetwork({ latencyMs: 1 })
  onTestFinished(() => net.close())
  const contract = defineService('own', { version: '1.0.0' }, { it: definition })
  const node = await net.node({ name: 'gateway' })
  const provider = isRemote ? await net.node({ name: 'provider' }) : node
  let input: unknown
  let bytes: Buffer | undefined
  const record = async (given: unknown, upload?: AsyncIterable<Uint8Array>): Promise<void> => {
    input = given
    const chunks: Uint8Array[] = []
    for await (const chunk of upload ?? []) chunks.push(chunk)
    bytes = upload && Buffer.concat(chunks)
  }
  await net.run(provider.provide(contract, { it: record as never }))
  await net.run(node.waitForServices(['own']))
  const gateway = createGateway(node, [contract], options)
  const post: BodyGateway['post'] = async (body, headers = {}, path = '/') => {
    input = bytes = undefined
    const request = new Request(`http://shop.test${path}`, { method: 'POST', body, headers, duplex: 'half' })
    const response = await net.run(gateway.fetch(request))
    const problem = response.ok ? {} : ((await response.json()) as object)
    return { ...problem, status: response.status, headers: response.headers, input, bytes }
  }
  return { net, gateway, post }
}

/** Returns a part of a multipart body. Each character of `content` stands for one byte. */
export function part(parameters: string, content: string, ...headers: string[]): string {
  return ['--XyZ', `Content-Disposition: form-data; ${parameters}`, ...headers, '', content, ''].join('\r\n')
}

export function multipart(...parts: string[]): Buffer {
  return Buffer.from(`${parts.join('')}--XyZ--\r\n`, 'latin1')
}

/** Returns a body that takes each chunk from `chunks` only when the gateway asks for it. */
export function streamed(chunks: Iterator<Uint8Array> | AsyncIterator<Uint8Array>): ReadableStream<Uint8Array> {
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    const step = await chunks.next()
    if (step.done) controller.close()
    else controller.enqueue(step.value)
  }
  return new ReadableStream({ pull }, { highWaterMark: 0 })
}
