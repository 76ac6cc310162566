/**
 * A TCP proxy process between a caller and a callee. Killing or suspending the proxy makes the callee appear to crash
 * or hang at any stage of a call. The proxy exits when its stdin closes.
 */

import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { ManagedProcess } from '../../../harness/process.ts'

/** The proxy is inline JavaScript, so that it starts without bundling. */
const PROGRAM = `
const net = require('node:net')
const to = Number(process.argv[1]), backlog = Number(process.argv[2])
const callers = new Set()
const server = net.createServer((inner) => {
  const outer = net.connect(to, '127.0.0.1')
  callers.add(inner)
  inner.pipe(outer).pipe(inner)
  for (const [one, other] of [[inner, outer], [outer, inner]]) {
    one.on('error', () => {})
    one.on('close', () => { callers.delete(one); other.destroy() })
  }
})
server.listen({ port: 0, host: '127.0.0.1', backlog }, () => console.log(server.address().port))
process.stdin.on('data', () => { for (const caller of callers) caller.resetAndDestroy() })
process.stdin.on('end', () => process.exit(0))
`

export class RelayProcess {
  readonly port: number
  readonly #process: ManagedProcess
  readonly #fillers: Socket[] = []

  private constructor(process: ManagedProcess, port: number) {
    this.#process = process
    this.port = port
  }

  static async start(toPort: number, { backlog = 511 }: { readonly backlog?: number } = {}): Promise<RelayProcess> {
    const args = ['-e', PROGRAM, String(toPort), String(backlog)]
    const relay = new ManagedProcess(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    const lines = createInterface({ input: relay.child.stdout! })
    const [port] = (await once(lines, 'line')) as [string]
    lines.close()
    return new RelayProcess(relay, Number(port))
  }

  /** Suspends the proxy and fills its accept backlog, so that the kernel stops answering new connection attempts. */
  async stopAnswering(): Promise<void> {
    this.stop()
    for (;;) {
      const filler = connect(this.port, '127.0.0.1')
      this.#fillers.push(filler)
      filler.on('error', () => {}) // The connection is reset when the proxy is killed.
      const isIn = once(filler, 'connect').then(
        () => true,
        () => false,
      )
      const isOut = new Promise<false>((resolve) => setTimeout(resolve, 150, false))
      if (!(await Promise.race([isIn, isOut]))) return
    }
  }

  stop(): void {
    this.#process.signal('SIGSTOP')
  }

  continue(): void {
    this.#process.signal('SIGCONT')
  }

  /** Resets the connections of all callers. */
  reset(): void {
    this.#process.child.stdin?.write('reset\n')
  }

  /** Sends SIGKILL, which also ends a suspended proxy. */
  async kill(): Promise<void> {
    await this.#process.kill()
    for (const filler of this.#fillers.splice(0)) filler.destroy()
    this.#process.child.stdin?.destroy()
    this.#process.child.stdout?.destroy()
  }
}
