/** Serves an embedded PostgreSQL database, in memory, to the auction processes. It runs only without `DATABASE_URL`. */
import { PGlite } from '@electric-sql/pglite'
import { postgresStore } from '../../src/keyed/index.js'
import { startNode } from './node.js'
import { EmbeddedDatabase, TABLE } from './store.js'

// PGlite blocks the event loop while it starts, so the node joins the cluster afterwards.
const database = await PGlite.create()
await database.query(postgresStore(database, TABLE).schema)

const node = await startNode()
await node.provide(EmbeddedDatabase, { query: (text, values) => database.query(text, values) })
process.send?.({ address: node.address })
