/** Every combination of server, observing middleware and request body. The fast suite runs a sample. */
import { it } from 'vitest'
import { FileCluster, ROW_TITLE, ROWS } from '../../support/http/observed-bodies.js'

const cluster = new FileCluster()

it.each(ROWS)(ROW_TITLE, (row) => cluster.check(row))
