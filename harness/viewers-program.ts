/** A process that reads server-sent events on many connections. Each event is a JSON state that starts with `count`. */
import { get } from 'node:http'
import { serveRequests } from './serve-requests.ts'

/** Stays below the listen backlog of a server. */
const CONNECTING_MAX = 100
const STATE = /^data: ?\{"count":(\d+)/m

const viewers: { count: number }[] = []
const totals = { deliveries: 0, closed: 0, olderStates: 0 }
let waiting: { readonly count: number; left: number; readonly resolve: () => void } | undefined

function handleState(viewer: { count: number }, count: number): void {
  if (count > viewer.count) totals.deliveries++
  if (count < viewer.count) totals.olderStates++
  if (count === waiting?.count && viewer.count !== count && --waiting.left === 0) waiting.resolve()
  viewer.count = count
}

/** Resolves with the viewer's first state. A viewer never reconnects. */
function connectViewer(url: string): Promise<void> {
  const viewer = { count: -1 }
  viewers.push(viewer)
  return new Promise((resolve, reject) => {
    get(url, { headers: { accept: 'text/event-stream' }, timeout: 0 }, (response) => {
      let rest = ''
      response.setEncoding('latin1').on('data', (chunk: string) => {
        const events = `${rest}${chunk}`.split('\n\n')
        rest = events.pop() ?? ''
        for (const event of events) {
          const count = STATE.exec(event)?.[1]
          if (count === undefined) continue
          if (viewer.count < 0) resolve()
          handleState(viewer, Number(count))
        }
      })
      response.on('close', () => {
        totals.closed++
        waiting?.resolve()
        reject(new Error(`a response with status ${response.statusCode} closed before its first state`))
      })
    }).on('error', reject)
  })
}

const handlers = {
  /** Adds viewers until there are `total`. */
  async connect(url: string, total: number): Promise<void> {
    const connectInTurn = async (): Promise<void> => {
      while (viewers.length < total) await connectViewer(url)
    }
    await Promise.all(Array.from({ length: CONNECTING_MAX }, connectInTurn))
  },

  /** Resolves when every viewer has the state with this count. Rejects if any connection has closed. */
  async waitFor(count: number): Promise<void> {
    const left = viewers.filter((viewer) => viewer.count !== count).length
    if (left > 0 && totals.closed === 0) await new Promise<void>((resolve) => (waiting = { count, left, resolve }))
    if (totals.closed > 0) throw new Error(`the connection of a viewer closed before state ${count}`)
  },

  /** A delivery is a complete event with a state that is new to its viewer. */
  totals: (): typeof totals & { viewers: number } => ({ ...totals, viewers: viewers.length }),
}

export type ViewersRequests = typeof handlers

serveRequests(handlers)
