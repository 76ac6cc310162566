/** Runs a range of seeds of the simulation of receipts: `npm run sim -- receipts 1 1000`. */
import { RECEIPTS } from './receipts-scenario.ts'
import { sweepFromCommandLine } from './sweep.ts'

await sweepFromCommandLine(RECEIPTS)
