/** The `inspect` command prints the result of `node.inspect()` on one node as JSON. */
import { CliError } from '../cli-error.ts'
import { assertLive, type Context, callControl, formatFailure } from '../control-client.ts'
import { jsonLine, sanitize } from '../text.ts'

/** Throws a CliError if the request fails. */
export async function inspect({ client, screen, settings }: Context, node: string): Promise<void> {
  assertLive(client, node)
  const connection = { rpc: await client.rpc(), timeoutMs: settings.timeoutMs }
  const { value, error } = await callControl(connection, node, ['inspect'])
  if (error !== undefined) throw new CliError('failed', `${node}: ${formatFailure(error)}`)
  const line = jsonLine(value)
  if (settings.json) screen.print(line)
  else for (const each of JSON.stringify(JSON.parse(line), null, 2).split('\n')) screen.print(sanitize(each))
}
