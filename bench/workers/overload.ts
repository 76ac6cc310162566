/** A process of the suite `overload`. It runs either one instance or a group of callers. */

import { setTimeout as sleep } from 'node:timers/promises'
import { serveRequests } from '../../harness/serve-requests.ts'
import { machineMs } from '../lib/clock.ts'
import { Handler } from '../overload/handler.ts'
import { runLoad } from '../overload/open-loop.ts'
import type { OverloadRequests } from '../overload/protocol.ts'
import { type Caller, IMPLEMENTATIONS, type Server } from '../overload/systems.ts'

const SETTLE_POLL_MS = 200

const callers: Caller[] = []
let handler: Handler | undefined
let server: Server | undefined

function runningHandler(): Handler {
  if (handler === undefined) throw new Error('this process runs no instance')
  return handler
}

const actions: OverloadRequests = {
  serve: async (setup, service, handlerName) => {
    handler = new Handler(handlerName)
    const capacity = await handler.calibrate()
    server = await IMPLEMENTATIONS[setup.system].serve(setup, service, handler)
    return { name: setup.name, address: server.address, capacity }
  },
  stopWorkAt: async (at) => {
    runningHandler().stopAt = at
  },
  work: async () => runningHandler().work(),
  startCallers: async (setup, count) => {
    let { seeds } = setup
    for (let index = 0; index < count; index++) {
      const name = `${setup.name}-${index}`
      const caller = await IMPLEMENTATIONS[setup.system].startCaller({ ...setup, seeds, name }, index)
      callers.push(caller)
      if (seeds.length === 0) seeds = caller.seeds
    }
    return seeds
  },
  connect: async (target) => {
    // One caller after the other: on a busy machine, hundreds of simultaneous handshakes exceed their timeout.
    for (const caller of callers) await caller.connect(target)
  },
  settle: async (limitMs) => {
    const limitAt = machineMs() + limitMs
    while (machineMs() < limitAt && callers.some((caller) => caller.hasPendingGossip())) await sleep(SETTLE_POLL_MS)
  },
  load: (load) => runLoad(callers, load),
  close: async () => {
    // An instance leaves, so that the callers spend no time on detecting its failure during the next cell.
    await server?.leave()
    process.exit(0)
  },
}

serveRequests(actions)
