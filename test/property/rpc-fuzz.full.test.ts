import { fuzzConnections } from '../support/rpc/rpc-fuzz.js'

fuzzConnections(60_000)
