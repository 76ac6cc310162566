/** A process that provides the shop service. Each order takes a few milliseconds, so that a kill hits running calls. */
import { setTimeout as pause } from 'node:timers/promises'
import { createNode } from '../../../src/index.ts'
import { Shop, shop } from './http-shop.ts'

const node = await createNode(JSON.parse(process.argv[2] ?? '{}'))
await node.provide(Shop, { ...shop().handlers, get: ({ id }) => pause(5, { id, item: node.name, count: 1 }) })
process.on('disconnect', () => process.exit(0))
