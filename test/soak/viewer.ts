/** Compares the states that a reader gets with the database, and views shared feeds over HTTP. */
import { get, type IncomingMessage } from 'node:http'
import type { Updates } from './database.ts'
import type { Answer } from './journal.ts'

export const FEED_PORT = 8081
export const VIEWER_HEADER = 'x-viewer'

/** A line of a shared feed. `call` identifies the call from the gateway to the provider. */
export type SharedItem = { readonly call: string; readonly state: Updates } | { readonly error: { code: string } }

type ReadDatabase = (account: string) => Updates

interface Viewer {
  readonly account: string
  readonly stored: ReadDatabase
  readonly update: () => Promise<void>
  /** Runs at the first item of each call. */
  readonly onCall: (call: string) => void
}

export function checkState(account: string, stored: ReadDatabase, state: Updates, lengthMin: number): Answer {
  if (state.length < lengthMin) return { outcome: 'wrong', code: `stale state of ${account}` }
  const saved = stored(account)
  const isSaved = state.every((id, index) => id === saved[index])
  return isSaved ? { outcome: 'ok' } : { outcome: 'wrong', code: `unsaved state of ${account}` }
}

/** Updates the key after the first item, and reads until the feed has caught up with the database. */
export async function followSharedFeed(items: AsyncIterable<SharedItem>, viewer: Viewer): Promise<Answer> {
  const { account, stored, update, onCall } = viewer
  let call: string | undefined
  let lengthMin = 0
  let finalLength: number | undefined
  for await (const item of items) {
    if ('error' in item) return { outcome: 'maybe', code: item.error.code }
    if (item.call !== call) {
      call = item.call
      onCall(call)
      // A repeated call can reach an instance whose cached state is older.
      lengthMin = 0
    }
    const answer = checkState(account, stored, item.state, lengthMin)
    if (finalLength === undefined) {
      await update()
      finalLength = stored(account).length
    }
    if (answer.outcome === 'wrong' || item.state.length >= finalLength) return answer
    lengthMin = item.state.length + 1
  }
  return { outcome: 'wrong', code: `the shared feed of ${account} ended without an error` }
}

/** The request has no timeout, because a timeout would hide a feed that misses an update. */
export async function viewOverHttp(
  host: string,
  account: string,
  id: string,
  follow: (items: AsyncIterable<SharedItem>) => Promise<Answer>,
): Promise<Answer> {
  const headers = { [VIEWER_HEADER]: id }
  const request = get({ host, port: FEED_PORT, path: `/feed?account=${account}`, headers })
  request.on('socket', (socket) => socket.setKeepAlive(true, 5_000))
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on('response', resolve).on('error', reject)
    })
    const status = response.statusCode!
    if (status === 200) return await follow(itemsOf(response))
    // Node.js itself answers with 408 if a partition delays the request for too long.
    return { outcome: status >= 500 || status === 408 ? 'maybe' : 'wrong', code: `HTTP_${status}` }
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) throw error
    return { outcome: 'maybe', code: 'FEED_DISCONNECTED' }
  } finally {
    request.destroy()
  }
}

async function* itemsOf(response: IncomingMessage): AsyncGenerator<SharedItem> {
  let incomplete = ''
  for await (const chunk of response.setEncoding('utf8')) {
    const lines = `${incomplete}${chunk}`.split('\n')
    incomplete = lines.pop()!
    for (const line of lines) if (line.trim() !== '') yield JSON.parse(line)
  }
}
