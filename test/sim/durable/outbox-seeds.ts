/** Runs a range of seeds of the simulation of durable events: `npm run sim -- outbox 1 300`. */
import { OUTBOX } from './outbox-scenario.ts'
import { sweepFromCommandLine } from './sweep.ts'

await sweepFromCommandLine(OUTBOX)
