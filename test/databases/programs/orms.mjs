/**
 * Connects each ORM with implicit transactions to the table `users`, behind one interface. `isolate` is the
 * middleware that is meant to keep handlers out of their callers' transactions.
 */
const url = process.env.DATABASE_URL

export async function sequelize() {
  const { isolate } = await import('./guide/sequelize.js')
  const { DataTypes, Sequelize } = await import('sequelize')
  const database = new Sequelize(url, { logging: false, define: { timestamps: false } })
  const User = database.define('user', { name: { type: DataTypes.TEXT, primaryKey: true }, hash: DataTypes.TEXT })
  await database.sync()
  return {
    isolate,
    transaction: (work) => database.transaction(work),
    insert: (name) => User.create({ name, hash: 'secret' }),
    find: (where) => User.findAll({ where }),
    clear: () => User.truncate(),
    close: () => database.close(),
  }
}

export async function typeorm() {
  const { DataSource, EntitySchema } = await import('typeorm')
  const transactional = await import('typeorm-transactional')
  transactional.initializeTransactionalContext({ storageDriver: process.env.STORAGE_DRIVER })
  class User {}
  const columns = { name: { type: 'text', primary: true }, hash: { type: 'text' } }
  const entities = [new EntitySchema({ name: 'User', target: User, tableName: 'users', columns })]
  const source = new DataSource({ type: 'postgres', url, entities, synchronize: true })
  await transactional.addTransactionalDataSource(source).initialize()
  const users = source.getRepository(User)
  return {
    transaction: (work) => transactional.runInTransaction(work),
    insert: (name) => users.insert({ name, hash: 'secret' }),
    find: (where) => users.findBy(where),
    clear: () => users.clear(),
    close: () => source.destroy(),
  }
}

export async function mikroOrm() {
  const { TransactionContext } = await import('@mikro-orm/core')
  const { EntitySchema, MikroORM } = await import('@mikro-orm/postgresql')
  const properties = { name: { type: 'text', primary: true }, hash: { type: 'text' } }
  const User = new EntitySchema({ name: 'User', tableName: 'users', properties })
  const orm = await MikroORM.init({ clientUrl: url, entities: [User] })
  const isolate = (_, next) =>
    TransactionContext.create(orm.em.fork({ disableContextResolution: true, useContext: true }), next)
  await orm.schema.create()
  return {
    isolate,
    transaction: (work) => orm.em.transactional(work),
    insert: (name) => orm.em.insert(User, { name, hash: 'secret' }),
    find: (where) => orm.em.fork().find(User, where),
    clear: () => orm.em.nativeDelete(User, {}),
    close: () => orm.close(),
  }
}
