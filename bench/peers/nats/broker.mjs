/** Runs `nats-server` as a child process that dies with this program, even if this program is killed. */
import { spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'

/** Starts the broker on a free port, and reads the port from the broker's log. */
export function startBroker(extraFlags = []) {
  const flags = ['--pdeathsig', 'KILL', 'nats-server', '-a', '127.0.0.1', '-p', '-1', ...extraFlags]
  const broker = spawn('setpriv', flags, { stdio: ['ignore', 'ignore', 'pipe'] })
  process.on('exit', () => broker.kill('SIGKILL'))
  return new Promise((resolve, reject) => {
    broker.on('error', reject)
    broker.on('exit', (code) => reject(new Error(`nats-server exited with code ${code}`)))
    createInterface({ input: broker.stderr }).on('line', (line) => {
      const found = /Listening for client connections on (\S+)/.exec(line)
      if (found !== null) resolve({ servers: found[1], cpuUs: () => cpuUsOf(broker.pid) })
    })
  })
}

/** The first number in `schedstat` is the CPU time of a thread in nanoseconds. */
function cpuUsOf(pid) {
  const read = (thread) => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10)
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + read(thread) / 1_000, 0)
}
