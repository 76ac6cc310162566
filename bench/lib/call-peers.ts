/**
 * Lists the RPC systems that the `peers` suite compares: how each is started, what it requires, and which measurements
 * it supports.
 */
import { join } from 'node:path'
import type { Launch } from './line-process.js'
import { PEERS_FOLDER, type PeerRequirements } from './peer-requirements.js'

export type CallMeasurement =
  | 'sequential'
  | 'parallel'
  | 'string'
  | 'binary'
  | 'bulk'
  | 'besideBulk'
  | StreamMeasurement
  | 'sixteen'
  | 'local'
  | 'localRate'

export type StreamMeasurement = `${'download' | 'upload' | 'objects'}${'' | 'Beside'}`

export interface CallPeer {
  readonly name: string
  /** Variants of one product share this name. A target is checked against the product's best variant. */
  readonly product: string
  readonly needs: PeerRequirements
  readonly measurements: readonly CallMeasurement[]
  readonly launch: (role: 'callee' | 'caller') => Launch
}

export interface CallRunSpec {
  readonly what: string
  /** The number of concurrent calls. 0 means that a stream is measured, with `perSecond` calls alongside. */
  readonly inFlight: number
  readonly perSecond?: number
  /** The number of servers in the serving process. */
  readonly callees: number
}

/** The measurements in the order in which they run. The first one warms up the program for the others. */
export const CALL_MEASUREMENTS: Readonly<Record<CallMeasurement, CallRunSpec>> = {
  parallel: { what: 'small', inFlight: 64, callees: 1 },
  sequential: { what: 'small', inFlight: 1, callees: 1 },
  string: { what: 'string', inFlight: 1, callees: 1 },
  binary: { what: 'binary', inFlight: 1, callees: 1 },
  local: { what: 'local', inFlight: 1, callees: 1 },
  localRate: { what: 'localRate', inFlight: 1, callees: 1 },
  bulk: { what: 'bulk', inFlight: 1, callees: 1 },
  besideBulk: { what: 'besideBulk', inFlight: 1, callees: 1 },
  download: { what: 'download', inFlight: 0, callees: 1 },
  downloadBeside: { what: 'download', inFlight: 0, callees: 1, perSecond: 200 },
  upload: { what: 'upload', inFlight: 0, callees: 1 },
  uploadBeside: { what: 'upload', inFlight: 0, callees: 1, perSecond: 200 },
  objects: { what: 'objects', inFlight: 0, callees: 1 },
  objectsBeside: { what: 'objects', inFlight: 0, callees: 1, perSecond: 200 },
  sixteen: { what: 'small', inFlight: 64, callees: 16 },
}

const MESSAGES = ['sequential', 'parallel', 'string', 'binary'] as const
const CHUNKS = ['download', 'downloadBeside', 'upload', 'uploadBeside'] as const

function node(file: string, ...args: readonly string[]): Launch {
  return { command: process.execPath, args: [join(PEERS_FOLDER, file), ...args] }
}

function erlang(role: string, cookie: string, flags: readonly string[]): Launch {
  const loopback = ['-kernel', 'inet_dist_use_interface', '{127,0,0,1}']
  const noEpmd = ['-start_epmd', 'false', '-epmd_module', 'erpc_bench']
  const name = ['-name', `${role}@127.0.0.1`, '-setcookie', cookie]
  const program = ['-pa', join(PEERS_FOLDER, 'erpc/build'), '-s', 'erpc_bench', 'main']
  return { command: 'erl', args: [...flags, '+Bi', '-noshell', ...noEpmd, ...name, ...loopback, ...program] }
}

const ERPC_NEEDS: PeerRequirements = {
  debian: ['erlang-base'],
  build: {
    source: 'erpc/erpc_bench.erl',
    product: 'erpc/build/erpc_bench.beam',
    command: 'erlc',
    args: ['-o', 'erpc/build', 'erpc/erpc_bench.erl'],
  },
}

const MOLECULER_NEEDS: PeerRequirements = { npm: { folder: 'moleculer', packages: ['moleculer', 'cbor-x'] } }

/** `library` is the path of the bundled build of shoal. */
export function callPeers(library: string, runId: string): readonly CallPeer[] {
  const env = { BENCH_SHOAL_ENTRY: library, BENCH_SHOAL_CLUSTER: `bench-${runId}` }
  const erpc = (name: string, flags: readonly string[]): CallPeer => {
    const launch = (role: string): Launch => erlang(role, runId, flags)
    return { name, product: 'erpc', needs: ERPC_NEEDS, measurements: [...MESSAGES, 'bulk'], launch }
  }
  return [
    {
      name: 'shoal',
      product: 'shoal',
      needs: {},
      measurements: [
        ...MESSAGES,
        ...(['local', 'localRate', 'bulk', 'besideBulk', 'sixteen'] as const),
        ...CHUNKS,
        ...(['objects', 'objectsBeside'] as const),
      ],
      launch: () => ({ ...node('shoal/shoal.mjs'), env }),
    },
    {
      name: 'raw',
      product: 'raw',
      needs: {},
      measurements: ['sequential', 'parallel', 'binary', 'bulk', 'sixteen'],
      launch: () => node('raw/raw.mjs'),
    },
    {
      name: 'raw + msgpack',
      product: 'raw + msgpack',
      needs: {},
      measurements: [...MESSAGES, 'bulk', 'sixteen'],
      launch: () => node('raw/raw.mjs', 'msgpack'),
    },
    {
      name: 'HTTP',
      product: 'HTTP',
      needs: {},
      measurements: ['sequential', 'parallel', ...CHUNKS],
      launch: () => node('http/http.mjs'),
    },
    {
      name: 'Moleculer TCP, JSON',
      product: 'Moleculer',
      needs: MOLECULER_NEEDS,
      measurements: ['sequential', 'parallel', 'string'],
      launch: () => node('moleculer/moleculer.mjs', 'JSON'),
    },
    {
      name: 'Moleculer TCP, CBOR',
      product: 'Moleculer',
      needs: MOLECULER_NEEDS,
      measurements: MESSAGES,
      launch: () => node('moleculer/moleculer.mjs', 'CBOR'),
    },
    {
      name: 'grpc-js',
      product: 'grpc-js',
      needs: { npm: { folder: 'grpc-js', packages: ['@grpc/grpc-js', '@grpc/proto-loader'] } },
      measurements: MESSAGES,
      launch: () => node('grpc-js/grpc-js.mjs'),
    },
    {
      name: 'NATS micro',
      product: 'NATS micro',
      needs: { npm: { folder: 'nats', packages: ['nats'] }, debian: ['nats-server'] },
      measurements: MESSAGES,
      launch: () => node('nats/nats.mjs'),
    },
    erpc('Erlang erpc', []),
    erpc('Erlang erpc, +sbwt none', ['+sbwt', 'none']),
  ]
}
