/** Boots the guest, runs the parts, and prints a result line for each. `run.ts` starts this file in its namespaces. */
import assert from 'node:assert/strict'
import { bootGuest, guest } from './guest.ts'
import { PARTS } from './parts.ts'

assert.equal(process.pid, 1, 'start this check with npm run test:engines')
// The first process of a PID namespace ignores a signal unless it has a handler.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))
const [cache = '', work = '', ...selected] = process.argv.slice(2)
process.chdir(work)
await bootGuest(cache)

for (const [name, { check, cleanUp }] of PARTS) {
  if (selected.length > 0 && !selected.includes(name)) continue
  const start = Date.now()
  const report = (result: string, text: string): void =>
    console.log(`${result} ${name} (${Math.round((Date.now() - start) / 1_000)} s): ${text}`)
  try {
    report('PASS', await check())
  } catch (error) {
    report('FAIL', String(error))
    process.exitCode = 1
  }
  await guest(`set +e; journalctl -b >/share/journal.log; ${cleanUp}`).catch((error) => report('WARN', String(error)))
}
process.exit()
