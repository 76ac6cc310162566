/** One shoal node that reports the members that join and depart. */
import { machineMs, sendReport, serveCommands } from '../program.mjs'
import { loadShoal } from './load.mjs'

const { createNode } = await loadShoal()
const profile = process.argv[2]
let node

serveCommands({
  start: async ({ name, host, seeds }) => {
    const calledAt = machineMs()
    node = await createNode({
      name,
      cluster: process.env.BENCH_SHOAL_CLUSTER,
      bind: `${host}:0`,
      seeds: seeds === '' ? [] : seeds.split(','),
      profile,
      // The other systems do not encrypt either, and a network namespace has no loopback address that peers can reach.
      insecure: true,
    })
    const saw = (what, member) => sendReport({ event: 'saw', what, name: member.name, at: machineMs() })
    for (const member of node.members()) if (member.state === 'alive') saw('join', member)
    node.on('member', ({ type, member }) => {
      if (type === 'join') saw('join', member)
      else if (type === 'dead' || type === 'leave') saw('gone', member)
    })
    return { event: 'started', address: node.address, calledAt }
  },
  leave: async () => {
    const calledAt = machineMs()
    await node.leave()
    return { event: 'left', calledAt }
  },
})
