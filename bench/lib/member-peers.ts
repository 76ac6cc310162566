/** Lists the membership systems that the `peers` suite compares, and how a node of each system starts and leaves. */
import { join } from 'node:path'
import { launchSerf } from '../peers/serf/serf.ts'
import type { Launch, LineProcess } from './line-process.ts'
import { PEERS_FOLDER, type PeerRequirements } from './peer-requirements.ts'

export interface MemberPeer {
  readonly name: string
  readonly product: string
  readonly needs: PeerRequirements
  readonly launch: (node: MemberSpec) => Launch
  /** Starts the node, and resolves with its address and the time at which the start began. */
  readonly start: (process: LineProcess, node: MemberSpec) => Promise<{ readonly address: string; readonly at: number }>
  /** Makes the node leave, and resolves with the time at which the leave began. */
  readonly leave: (process: LineProcess) => Promise<number>
}

export interface MemberSpec {
  readonly name: string
  /** A number that is unique within the run. */
  readonly number: number
  /** The IP address of the node's host. The default is a loopback address. */
  readonly host?: string | undefined
  readonly seeds: string
}

/** The `start` and `leave` functions for programs that speak the line protocol. */
const LINE_PROTOCOL = {
  start: async (process: LineProcess, { name, host = '127.0.0.1', seeds }: MemberSpec) => {
    const { address, calledAt } = await process.request({ do: 'start', name, host, seeds }, 'started')
    return { address: String(address), at: Number(calledAt) }
  },
  leave: async (process: LineProcess) => Number((await process.request({ do: 'leave' }, 'left'))['calledAt']),
}

const SWIM_JS_NEEDS: PeerRequirements = { devDependency: 'swim' }

export function memberPeers(library: string, runId: string): readonly MemberPeer[] {
  const env = { BENCH_SHOAL_ENTRY: library, BENCH_SHOAL_CLUSTER: `bench-${runId}` }
  const network = `127.${100 + Math.floor(Math.random() * 100)}`
  const node = (file: string, argument: string): Launch => {
    return { command: process.execPath, args: [join(PEERS_FOLDER, file), argument], env }
  }
  const shoal = (profile: string): MemberPeer => {
    const launch = (): Launch => node('shoal/member.mjs', profile)
    return { name: `shoal, ${profile}`, product: 'shoal', needs: {}, launch, ...LINE_PROTOCOL }
  }
  const swimJs = (name: string, preset: string): MemberPeer => {
    const launch = (): Launch => node('swim-js/member.mjs', preset)
    return { name, product: 'swim-js', needs: SWIM_JS_NEEDS, launch, ...LINE_PROTOCOL }
  }
  return [
    shoal('lan'),
    {
      name: 'memberlist, LAN',
      product: 'memberlist',
      needs: {
        debian: ['golang-go', 'golang-github-hashicorp-memberlist-dev'],
        build: {
          folder: 'memberlist/build',
          command: 'go',
          args: ['build', '-o', 'memberlist/build/member', 'memberlist/main.go'],
          env: { GO111MODULE: 'off', GOPATH: '/usr/share/gocode', GOFLAGS: '' },
        },
      },
      launch: () => ({ command: join(PEERS_FOLDER, 'memberlist/build/member'), args: [] }),
      ...LINE_PROTOCOL,
    },
    {
      name: 'serf, lan',
      product: 'serf',
      needs: { debian: ['serf'] },
      launch: ({ name, number, host, seeds }) => {
        return launchSerf(name, host ?? `${network}.${Math.floor(number / 250)}.${1 + (number % 250)}`, seeds)
      },
      start: async (process) => {
        const { address, calledAt } = await process.waitFor('started')
        return { address: String(address), at: Number(calledAt) }
      },
      leave: (process) => Promise.resolve(process.signal('SIGINT')),
    },
    shoal('local'),
    swimJs('swim-js, probe each 100 ms', 'readme'),
    swimJs('swim-js, probe each 1 s', 'second'),
  ]
}
