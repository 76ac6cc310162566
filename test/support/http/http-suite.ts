/**
 * One suite for every kind of shop client. A client rejects with the HTTP problem details, or with the same fields of
 * an `RpcError`.
 */
import assert from 'node:assert/strict'
import type { Order } from './http-shop.ts'

type Search = { ids: number[]; paid?: boolean; price?: { max: number } }

export interface ShopClient {
  get(id: number): Promise<Order>
  place(order: Omit<Order, 'id'>): Promise<Order>
  change(order: Order): Promise<Order>
  remove(id: number): Promise<unknown>
  search(search: Search): Promise<unknown>
  ticks(count: number): Promise<number[]>
  upload(name: string, bytes: Uint8Array): Promise<{ name: string; size: number }>
}

export async function checkShop(client: ShopClient): Promise<void> {
  assert.deepEqual(await client.get(7), { id: 7, item: 'tea', count: 1 })
  assert.deepEqual(await client.place({ item: 'thé', count: 2 }), { id: 1, item: 'thé', count: 2 })
  assert.deepEqual(await client.change({ id: 3, item: 'tea', count: 2 }), { id: 3, item: 'tea', count: 2 })
  assert.equal(await client.remove(3), undefined)
  for (const search of [{ ids: [1] }, { ids: [1, 2], paid: false, price: { max: 1.5 } }])
    assert.deepEqual(await client.search(search), search)
  assert.deepEqual(await client.ticks(3), [1, 2, 3])
  assert.deepEqual(await client.upload('a/b c', new Uint8Array(100_000)), { name: 'a/b c', size: 100_000 })
  await assert.rejects(client.get(404), { code: 'NO_ORDER', executed: 'yes', data: { id: 404 } })
  await assert.rejects(client.get(500), { code: 'REMOTE', executed: 'yes' })
  const issues = [{ path: ['count'], message: 'Too small: expected number to be >=1' }]
  await assert.rejects(client.place({ item: 'tea', count: 0 }), { code: 'INVALID_ARGUMENT', executed: 'no', issues })
}
