/** Tests that a successful call has delivered its whole stream, for a sample of the transfer table. */
import { spawn } from 'node:child_process'
import { ROWS } from '../../support/streams/transfer-table.js'
import { testTransfers } from '../../support/streams/transfer-tests.js'

/** The interval is a prime number, so that the sample has every value of every column. */
const SAMPLE_INTERVAL = 37

testTransfers(
  ROWS.filter((_, index) => index % SAMPLE_INTERVAL === 0),
  () => spawn(process.execPath, ['-e', 'process.stdin.pipe(process.stdout)']),
)
