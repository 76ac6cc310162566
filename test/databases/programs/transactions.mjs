/** Calls and publishes inside transactions, first without middleware and then with the ORM's `isolate`, if any. */
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { Users } from './guide/entities.js'
import { mikroOrm, sequelize, typeorm } from './orms.mjs'
import { compare, startCaller, startProvider } from './placements.mjs'

const orm = await { mikroOrm, sequelize, typeorm }[process.env.ORM]()
const steps = new EventEmitter()

/** Returns the names that `work` has stored. */
async function stored(work) {
  await orm.clear()
  await work()
  return (await orm.find({})).map(({ name }) => name).sort()
}

function rolledBack(work) {
  const transaction = orm.transaction(async () => {
    await work()
    throw new Error('Roll back.')
  })
  return assert.rejects(transaction, /Roll back/)
}

async function scenario(caller) {
  const publish = (name) => Promise.all([once(steps, 'reached'), caller.publish(name, null)])
  return {
    rollbackAfterCall: await stored(() =>
      rolledBack(async () => {
        await caller.remote('writer', 'insert', ['handler'])
        await orm.insert('caller')
      }),
    ),
    rollbackBesideSubscriber: await stored(() =>
      rolledBack(async () => {
        await publish('slow')
        await orm.insert('caller')
        steps.emit('continue')
      }),
    ),
    commitAfterFailedSubscriber: await stored(() =>
      orm.transaction(async () => {
        await orm.insert('caller')
        await publish('failing')
      }),
    ),
    publishAfterCommit: await stored(async () => {
      await orm.transaction(() => orm.insert('caller'))
      await publish('failing')
    }),
    entity: await caller.stub(Users).get('caller'),
  }
}

const setups = orm.isolate === undefined ? [{}] : [{}, { use: [orm.isolate] }]

for (const options of setups) {
  const provider = await startProvider(options)
  await provider.subscribe('slow', async () => {
    await orm.insert('subscriber')
    steps.emit('reached')
    await once(steps, 'continue')
  })
  await provider.subscribe('failing', async () => {
    await orm.insert('subscriber')
    await assert.rejects(orm.insert('subscriber'))
    steps.emit('reached')
  })
  await provider.provide(Users, { get: async (name) => (await orm.find({ name }))[0] })
  await provider.provide('writer', { insert: (name) => orm.insert(name).then(() => {}) })
  await compare(provider, await startCaller(provider, 'writer'), scenario)
}
await orm.close()
