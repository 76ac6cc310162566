/** The types of a client. */
import { closeOnSignal, createClient, defineService, method } from '../../src/index.ts'

const Users = defineService('users', { version: '1.0.0' }, { get: method<[id: string], string>() })
const starting = createClient({ logger: console, profile: 'debug' })
const client = await starting

await client.waitForServices([Users, 'mail'], { min: 2 })
closeOnSignal(client)
closeOnSignal(client, ['SIGTERM'], { drain: 10_000 })
// @ts-expect-error The promise must be awaited first.
closeOnSignal(starting)
// @ts-expect-error A stub is not a client.
closeOnSignal(client.stub(Users))
