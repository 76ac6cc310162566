/** Tests the usage errors of the CLI. */
import { expect, it } from 'vitest'
import { runCommand } from '../../../src/cli/command-line.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

it('rejects invalid arguments with exit code 2 and a hint, without contacting the cluster', async () => {
  const refusals: [string[], string][] = [
    [['member'], "unknown command 'member'"],
    [['members', '--sed', 'x'], 'Unknown option'],
    [['members', 'x'], 'Unused args'],
    [['keys', 'rotate', 'x'], 'never from arguments'],
    [['members', '--timeout', 'soon'], 'number of seconds'],
    [['members', '--cert', 'a.pem'], 'must be used together'],
    [['call'], 'missing required args'],
    [['call', 'users'], 'service.method'],
    [['call', 'orders.place', '{item:"book"}'], 'keys and strings need double quotes, and your shell may have removed'],
    [['call', 'orders.place', '[book]'], `Quote the whole argument, as in '["text"]'`],
    [['call', 'orders.place', '{"item":"book", }'], 'remove the comma before the closing bracket'],
    [['call', 'orders.place', '{item:",}"}'], 'keys and strings need double quotes'],
    [['call', 'users.get', 'x'], `a string needs its own quotes, as in '"x"'`],
    [['call', 'orders.place', '{"price": NaN}'], 'JSON has no NaN'],
    [['call', 'orders.place', '[1,-Infinity]'], 'JSON has no -Infinity'],
    [['call', 'orders.place', 'NaN'], 'JSON has no NaN'],
    [['call', 'orders.place', '{item:"[NaN]"}'], 'keys and strings need double quotes'],
    [['call', 'shops.rename', '"Caf\ufffd"'], "argument 3 after 'shoal' is not valid UTF-8"],
    [['call', 'shops.get', '--key', 'Caf\ufffd'], "argument 4 after 'shoal' is not valid UTF-8"],
    [['publish', 'shops.renamed', '"Caf\ufffd"'], 'write the replacement character as \\ufffd'],
    [['call', 'shops.rename', '"Café \\ufffd"', '--timeout', 'soon'], 'number of seconds'],
    [['bench', '--calls', '0'], 'whole number'],
  ]
  for (const [words, message] of refusals) {
    const refused = expect.objectContaining({ exitCode: 2, message: expect.stringContaining(message) })
    await expect(runCommand(words, {}, recordingScreen())).rejects.toEqual(refused)
  }
})
