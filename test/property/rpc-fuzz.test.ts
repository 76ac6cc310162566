import { fuzzConnections } from '../support/rpc/rpc-fuzz.js'

fuzzConnections(6_000)
