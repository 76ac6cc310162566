import { fuzzConnections } from '../support/rpc/rpc-fuzz.ts'

fuzzConnections(60_000)
