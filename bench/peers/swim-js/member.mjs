/**
 * One swim-js node. swim-js has no leave message, so other nodes see a leave as a crash. The node uses the JSON codec,
 * because the default codec needs a native addon that is not installed.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { machineMs, sendReport, serveCommands } from '../program.mjs'

const Swim = createRequire(import.meta.url)('swim')
/** `readme` has the probe timing from the swim-js README. `second` probes once per second, like the other peers. */
const OPTIONS = {
  readme: {
    interval: 100,
    joinTimeout: 1_000,
    pingTimeout: 20,
    pingReqTimeout: 60,
    pingReqGroupSize: 3,
    suspectTimeout: 60,
  },
  second: {
    interval: 1_000,
    joinTimeout: 1_000,
    pingTimeout: 200,
    pingReqTimeout: 600,
    pingReqGroupSize: 3,
    suspectTimeout: 900,
  },
}[process.argv[2]]
const FAULTY = 2
let swim

/** swim-js cannot bind to port 0, so a free port is found first and released just before the start. */
async function freePort(ip) {
  const socket = createSocket('udp4')
  socket.bind(0, ip)
  await once(socket, 'listening')
  const { port } = socket.address()
  socket.close()
  await once(socket, 'close')
  return port
}

serveCommands({
  start: async ({ name, host: ip, seeds }) => {
    const host = `${ip}:${await freePort(ip)}`
    swim = new Swim({ local: { host, meta: { name } }, codec: 'json', disseminationFactor: 15, ...OPTIONS })
    const known = new Map()
    const look = ({ meta, host: address, state }) => {
      const was = known.get(address)
      const seenName = meta?.name ?? was?.name
      const alive = state !== FAULTY
      if (seenName === undefined || was?.alive === alive) return
      known.set(address, { name: seenName, alive })
      sendReport({ event: 'saw', what: alive ? 'join' : 'gone', name: seenName, at: machineMs() })
    }
    swim.on(Swim.EventType.Change, look)
    swim.on(Swim.EventType.Update, look)
    const calledAt = machineMs()
    await new Promise((resolve, reject) => {
      swim.bootstrap(seeds === '' ? [] : seeds.split(','), (error) => (error ? reject(error) : resolve()))
    })
    sendReport({ event: 'saw', what: 'join', name, at: machineMs() })
    for (const member of swim.members()) look(member)
    return { event: 'started', address: host, calledAt }
  },
  leave: async () => {
    const calledAt = machineMs()
    swim.leave()
    return { event: 'left', calledAt }
  },
})
