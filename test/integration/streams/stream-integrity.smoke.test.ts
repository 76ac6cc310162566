/** Tests that a successful call has delivered its whole stream, for a sample of the transfer table. */
import { spawn } from 'node:child_process'
import { ROWS, type Row, SCENARIOS } from '../../support/streams/transfer-table.ts'
import { testTransfers } from '../../support/streams/transfer-tests.ts'

/** The interval is a prime number, so that the sample has every value of every column. */
const SAMPLE_INTERVAL = 37

/** These rows are cheap, and too few for the sample to find their combinations. */
const isRare = ({ source, scenario, route, reader, size }: Row): boolean =>
  (source.isInMemory === true || source.isForeign === true) &&
  scenario === SCENARIOS[0] &&
  route === 'direct' &&
  reader === 'prompt' &&
  size === 'small'

testTransfers(
  ROWS.filter((row, index) => index % SAMPLE_INTERVAL === 0 || isRare(row)),
  () => spawn(process.execPath, ['-e', 'process.stdin.pipe(process.stdout)']),
)
