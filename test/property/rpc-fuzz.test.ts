import { fuzzConnections } from '../support/rpc/rpc-fuzz.ts'

fuzzConnections(6_000)
