/** Every combination of server, observing middleware and request body. The fast suite runs a sample. */
import { it } from 'vitest'
import { checkHttp2, HTTP2_ROWS, HTTP2_TITLE } from '../../support/http/http2-bodies.ts'
import {
  checkPausing,
  checkReading,
  PAUSING_ROWS,
  PAUSING_TITLE,
  READING_ROWS,
  READING_TITLE,
} from '../../support/http/intercepted-bodies.ts'
import { FileCluster, ROW_TITLE, ROWS } from '../../support/http/observed-bodies.ts'

const cluster = new FileCluster()

it.each(ROWS)(ROW_TITLE, (row) => cluster.check(row))
it.each(PAUSING_ROWS)(PAUSING_TITLE, (row) => checkPausing(cluster, row))
it.each(READING_ROWS)(READING_TITLE, (row) => checkReading(cluster, row))
it.each(HTTP2_ROWS)(HTTP2_TITLE, (row) => checkHttp2(cluster, row))
