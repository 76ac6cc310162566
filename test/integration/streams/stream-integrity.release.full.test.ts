/** Tests that a successful call has delivered its whole stream, for every row of the transfer table. */
import { spawn } from 'node:child_process'
import { ROWS } from '../../support/streams/transfer-table.ts'
import { testTransfers } from '../../support/streams/transfer-tests.ts'

// The table starts hundreds of processes, and `cat` starts much faster than Node.js.
testTransfers(ROWS, () => spawn('cat'))
