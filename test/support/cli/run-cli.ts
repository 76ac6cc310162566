/** Helpers that keep the results of CLI tests independent of the speed of the machine. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { onTestFinished, vi } from 'vitest'
import { runCommand } from '../../../src/cli/command-line.ts'

/** The token with which tests run the commands that change nodes. */
export const OPERATOR_TOKEN = 'operator-token-0123456789'

/** For these commands, `--timeout` does not limit single requests. */
const WITHOUT_REQUEST_TIMEOUT = ['wait', 'drain', '__complete']

/** Runs a command in this process. Unless the test sets `--timeout`, each request gets 20 s instead of 3 s. */
export const runCli: typeof runCommand = (argv, env, screen) => {
  const [command = '', ...rest] = argv
  const isUnchanged = argv.includes('--timeout') || WITHOUT_REQUEST_TIMEOUT.includes(command)
  return runCommand(isUnchanged ? argv : [command, '--timeout', '20', ...rest], env, screen)
}

/**
 * Repeats a read-only command and its assertions until they pass. Some commands have short built-in time limits, such as
 * the UDP pings of `doctor`, which a single run can miss on an overloaded machine.
 */
export function eventually(check: () => Promise<unknown>): Promise<unknown> {
  return vi.waitFor(check, { timeout: 25_000 })
}

/**
 * Returns a loopback address that refuses TCP connections until the test ends. It is the client end of an open
 * connection, so no other process can start listening on it.
 */
export async function refusingAddress(): Promise<string> {
  const server = createServer((socket) => socket.on('error', () => {}).resume()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  await once(client, 'connect')
  onTestFinished(async () => {
    client.destroy()
    await once(server.close(), 'close')
  })
  return `127.0.0.1:${client.localPort}`
}
