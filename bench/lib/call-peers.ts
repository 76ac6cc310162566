/**
 * Lists the RPC systems that the `peers` suite compares: how each is started, what it requires, which measurements it
 * takes part in, and what it does in the production profile.
 */
import { join } from 'node:path'
import type { Launch } from './line-process.ts'
import type { CallPartName } from './peer-measurements.ts'
import { PEERS_FOLDER, type PeerRequirements } from './peer-requirements.ts'

export interface CallPeer {
  readonly name: string
  readonly needs: PeerRequirements
  /** The parts that the peer takes part in, each with `all` its measurements or with the listed payloads. */
  readonly parts: Readonly<Partial<Record<CallPartName, 'all' | readonly string[]>>>
  readonly features?: Features
  readonly launch: (role: 'callee' | 'caller') => Launch
}

/** The work that a peer does for each call in the production profile. All peers carry the two headers. */
export interface Features {
  readonly format: string
  readonly validation: string
  readonly encryption: string
  readonly metrics: string
  readonly timeout: string
  readonly discovery: string
}

export const NATS_NEEDS: PeerRequirements = {
  linux: true, // The broker is started through `setpriv`.
  npm: { folder: 'nats', packages: ['@nats-io/transport-node'] },
  program: { command: 'nats-server', versionArgs: ['--version'], debian: 'nats-server' },
}

const ECHO = { production: ['order'], container: 'all', minimal: 'all' } as const

/**
 * A process idles while the other peers take their turns. V8 would then shrink its heap and discard optimized code,
 * which it does not do to a process under steady load.
 */
export function nodeProgram(file: string): Launch {
  return { command: process.execPath, args: ['--no-memory-reducer', join(PEERS_FOLDER, file)] }
}

/** `+sbwt none` turns off busy waiting, which would take the shared core from the other Erlang node. */
function erlang(role: string, cookie: string): Launch {
  const loopback = ['-kernel', 'inet_dist_use_interface', '{127,0,0,1}']
  const noEpmd = ['-start_epmd', 'false', '-epmd_module', 'erpc_bench']
  const name = ['-name', `${role}@127.0.0.1`, '-setcookie', cookie]
  const program = ['-pa', join(PEERS_FOLDER, 'erpc/build'), '-s', 'erpc_bench', 'main']
  return { command: 'erl', args: ['+sbwt', 'none', '+Bi', '-noshell', ...noEpmd, ...name, ...loopback, ...program] }
}

const ERLANG_VERSION = 'io:format("Erlang/OTP ~s", [erlang:system_info(otp_release)]), halt().'

/** `library` is the path of the bundled build of shoal. */
export function callPeers(library: string, runId: string): readonly CallPeer[] {
  const env = { BENCH_SHOAL_ENTRY: library, BENCH_SHOAL_CLUSTER: `bench-${runId}` }
  const jsonOverTls = { format: 'JSON', validation: 'zod', encryption: 'TLS 1.3', timeout: 'client' }
  return [
    {
      name: 'shoal',
      needs: {},
      parts: {
        ...ECHO,
        production: 'all',
        documents: 'all',
        large: 'all',
        streams: 'all',
        'fan-out': 'all',
        local: 'all',
      },
      features: {
        format: 'MessagePack',
        validation: 'zod',
        encryption: 'TLS 1.3',
        metrics: 'counters, histograms',
        timeout: 'both sides',
        discovery: 'gossip',
      },
      launch: () => ({ ...nodeProgram('shoal/shoal.mjs'), env }),
    },
    {
      name: 'Moleculer',
      needs: { npm: { folder: 'moleculer', packages: ['moleculer'] } },
      parts: ECHO,
      features: {
        format: 'JSON',
        validation: 'fastest-validator',
        encryption: 'AES-CBC, no TLS',
        metrics: 'counters, histograms',
        timeout: 'both sides',
        discovery: 'gossip',
      },
      launch: () => nodeProgram('moleculer/moleculer.mjs'),
    },
    {
      name: 'NATS',
      needs: NATS_NEEDS,
      parts: ECHO,
      features: { ...jsonOverTls, metrics: 'counters', discovery: 'broker' },
      launch: () => nodeProgram('nats/nats.mjs'),
    },
    {
      name: 'grpc-js',
      needs: { npm: { folder: 'grpc-js', packages: ['@grpc/grpc-js', '@grpc/proto-loader'] } },
      parts: ECHO,
      features: {
        format: 'Protocol Buffers',
        validation: 'zod',
        encryption: 'TLS 1.3',
        metrics: 'counters',
        timeout: 'both sides',
        discovery: 'none',
      },
      launch: () => nodeProgram('grpc-js/grpc-js.mjs'),
    },
    {
      name: 'HTTP',
      needs: { npm: { folder: 'http', packages: ['undici'] } },
      parts: { ...ECHO, production: 'all', streams: ['download', 'upload'] },
      features: { ...jsonOverTls, metrics: 'none', discovery: 'none' },
      launch: () => nodeProgram('http/http.mjs'),
    },
    {
      name: 'JSON over TLS',
      needs: {},
      parts: { production: ['order'], container: 'all' },
      features: { ...jsonOverTls, metrics: 'none', discovery: 'none' },
      launch: () => nodeProgram('json-tls/json-tls.mjs'),
    },
    {
      name: 'JSON over TCP',
      needs: {},
      parts: { documents: 'all' },
      launch: () => nodeProgram('json-tls/json-tls.mjs'),
    },
    {
      name: 'erpc',
      needs: {
        program: { command: 'erl', versionArgs: ['-noshell', '-eval', ERLANG_VERSION], debian: 'erlang-base' },
        build: { folder: 'erpc/build', command: 'erlc', args: ['-o', 'erpc/build', 'erpc/erpc_bench.erl'] },
      },
      parts: { minimal: 'all', large: ['string', 'bulk'] },
      launch: (role) => erlang(role, runId),
    },
    {
      name: 'raw TCP',
      needs: {},
      parts: { production: ['order'], minimal: 'all', large: ['string', 'bulk'], 'fan-out': 'all' },
      features: {
        format: 'fixed bytes',
        validation: 'none',
        encryption: 'TLS 1.3',
        metrics: 'none',
        timeout: 'none',
        discovery: 'none',
      },
      launch: () => nodeProgram('raw/raw.mjs'),
    },
  ]
}
