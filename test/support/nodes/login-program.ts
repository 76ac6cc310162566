/** A node that subscribes to one pattern for each online user, or publishes to such a user. */
import { setImmediate } from 'node:timers/promises'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode, type Subscription } from '../../../src/index.ts'

const ONLINE = 1_000
const node = await createNode({ cluster: 'logins', bind: '127.0.0.1:0', seeds: process.argv.slice(2) })
let users = 0
let received = 0

const logIn = (): Promise<Subscription> => node.subscribe(`user.${++users}.*`, () => received++)

/** Replaces the users one by one, and returns the last user. */
async function churn(logins: number): Promise<number> {
  const online = await Promise.all(Array.from({ length: ONLINE }, logIn))
  for (let i = 0; i < logins; i++) {
    online.push(await logIn())
    await online.shift()?.stop()
    await setImmediate()
  }
  return users
}

export interface LoginRequests {
  address(): string
  churn(logins: number): Promise<number>
  mail(user: number): Promise<unknown>
  received(): number
}

serveRequests({
  address: () => node.address,
  churn,
  mail: (user) => node.publish(`user.${user}.mail`, {}),
  received: () => received,
} satisfies LoginRequests)
