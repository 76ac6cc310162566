/** Serves an embedded PostgreSQL database, in memory, to the auction processes. It runs only without `DATABASE_URL`. */
import { PGlite } from '@electric-sql/pglite'
import { startNode } from './node.js'
import { CREATE_TABLE, EmbeddedStore, sqlStore } from './store.js'

// PGlite blocks the event loop while it starts, so the node joins the cluster afterwards.
const database = await PGlite.create()
await database.query(CREATE_TABLE)

const node = await startNode()
await node.provide(EmbeddedStore, sqlStore(database))
process.send?.({ address: node.address })
