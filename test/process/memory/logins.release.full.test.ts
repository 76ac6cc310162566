/** Tests subscription churn in real processes with a small heap. */
import { expect, it, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { LoginRequests } from '../../support/nodes/login-program.ts'
import { longerForRelease } from '../../support/suite-size.ts'

const LOGINS = longerForRelease(300, 10_000)
const HEAP_MB = longerForRelease(64, 256)

it(`${LOGINS} logins among 1,000 online users complete with a heap of ${HEAP_MB} MB`, async () => {
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const file = await owner.bundle('test/support/nodes/login-program.ts')
  const execArgv = [`--max-old-space-size=${HEAP_MB}`]
  const server = owner.fork<LoginRequests>(file, { execArgv })
  const publisher = owner.fork<LoginRequests>(file, { execArgv, args: [await server.request('address')] })
  await publisher.request('address')
  const lastUser = await server.requestWithin(Number.POSITIVE_INFINITY, 'churn', LOGINS)
  const mail = (): Promise<number> => publisher.request('mail', lastUser).then(() => server.request('received'))
  await expect.poll(mail, { timeout: 60_000 }).toBeGreaterThan(0)
}, 900_000)
