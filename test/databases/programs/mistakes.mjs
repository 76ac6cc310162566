/** Sends a Sequelize filter, and returns a value whose `toJSON` reads the call. */
import { Op } from 'sequelize'
import { currentCall } from 'shoal'
import { sequelize } from './orms.mjs'
import { compare, startCaller, startProvider } from './placements.mjs'

class Profile {
  toJSON() {
    return { seesCall: currentCall() !== undefined }
  }
}

const orm = await sequelize()
await Promise.all(['Ada', 'Grace'].map(orm.insert))
const provider = await startProvider()
await provider.provide('users', {
  count: async (where) => (await orm.find(where)).length,
  profile: async () => new Profile(),
})
await compare(provider, await startCaller(provider, 'users'), async (caller) => ({
  matches: await caller.remote('users', 'count', [{ [Op.or]: [{ name: 'Ada' }] }]).catch((error) => error.code),
  plainMatches: await caller.remote('users', 'count', [{ name: 'Ada' }]),
  profile: await caller.remote('users', 'profile', []),
}))
await orm.close()
