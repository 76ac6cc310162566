/** A minimal HTTP client on raw sockets. It takes little CPU time, so it hardly disturbs the server that it measures. */
import { connect } from 'node:net'

const HEAD = 'HTTP/1.1\r\nhost: shop.test\r\nuser-agent: bench\r\naccept: */*\r\nauthorization: ada\r\n'
const ANSWER_MS = 30_000

export interface HttpLoad {
  readonly request: Buffer
  /** The end of a correct response, which must not occur earlier in the response. */
  readonly ending: string
  readonly connections: number
  readonly requestsEach: number
}

export function getRequest(path: string): Buffer {
  return Buffer.from(`GET ${path} ${HEAD}\r\n`)
}

export function postRequest(path: string, type: string, body: Buffer): Buffer {
  const head = `POST ${path} ${HEAD}content-type: ${type}\r\ncontent-length: ${body.length}\r\n\r\n`
  return Buffer.concat([Buffer.from(head), body])
}

export function jsonRequest(path: string, value: unknown): Buffer {
  return postRequest(path, 'application/json', Buffer.from(JSON.stringify(value)))
}

/** Sends the load to a port of 127.0.0.1. Rejects if a response is wrong or missing. */
export async function sendLoad(port: number, load: HttpLoad): Promise<void> {
  await Promise.all(Array.from({ length: load.connections }, () => sendRequests(port, load)))
}

/** Sends requests one after another on one connection. */
function sendRequests(port: number, { request, ending, requestsEach }: HttpLoad): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = requestsEach
    let text = ''
    const socket = connect({ port, host: '127.0.0.1', noDelay: true, timeout: ANSWER_MS })
    const wrongResponse = (): Error => new Error(`wrong or incomplete response: ${text.slice(0, 1_000)}`)
    socket.on('error', reject).on('close', () => (left === 0 ? resolve() : reject(wrongResponse())))
    socket.on('timeout', () => socket.destroy())
    socket.on('data', (chunk: Buffer) => {
      text += chunk.toString('latin1')
      if (!text.startsWith('HTTP/1.1 200')) return void socket.destroy()
      if (!text.endsWith(ending)) return
      text = ''
      if (--left > 0) socket.write(request)
      else socket.end()
    })
    socket.write(request)
  })
}
