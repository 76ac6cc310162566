/** A server on PostgreSQL in which the alarm of one key causes an uncaught exception. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { sendEvent, serveRequests } from '../../../harness/serve-requests.ts'
import { createNode } from '../../../src/index.ts'
import { keyedState, postgresStore, withAlarms } from '../../../src/keyed/index.ts'
import { CRASHING_KEY, type ServerEvent, Shops } from './crashing-alarm-contract.ts'

interface Shop {
  readonly sold: number
  readonly reported?: number
  readonly $alarms?: { report?: number }
}

const [connectionString = '', seed = ''] = process.argv.slice(2)
const send: (event: ServerEvent) => void = sendEvent

function crash(): never {
  send({ type: 'crash', at: Date.now() })
  throw new Error('the report is too large')
}

const store = postgresStore(new pg.Pool({ connectionString, max: 5 }), 'shops')
const node = await createNode({ cluster: 'shops', bind: '127.0.0.1:0', seeds: [seed] })
node.on('fault', (fault) => {
  if ('reason' in fault && fault.reason === 'alarm-failed')
    send({ type: 'alarm-failed', message: fault.message, cause: String(fault.cause) })
})
const shops = keyedState<Shop>(node, Shops, {
  store,
  timeout: 60_000,
  alarms: {
    async report(id, _shop, { update }) {
      await sleep(200)
      if (id === CRASHING_KEY) await new Promise(() => setImmediate(crash))
      await update((shop) => withAlarms({ ...shop, reported: shop.sold }, { report: undefined }))
    },
  },
})
await node.provide(Shops, {
  async sell(id) {
    await shops.update(id, (shop) => withAlarms({ ...shop, sold: (shop?.sold ?? 0) + 1 }, { report: Date.now() + 300 }))
  },
})
serveRequests({})
