/** Runs a range of seeds of the simulation of receipts: `npm run sim -- receipts 1 1000`. */
import { RECEIPTS } from './receipts-scenario.js'
import { sweepFromCommandLine } from './sweep.js'

await sweepFromCommandLine(RECEIPTS)
