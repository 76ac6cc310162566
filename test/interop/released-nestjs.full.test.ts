/** Nest clients and servers of each supported release, against those of this version, on loopback. */
import { RpcException } from '@nestjs/microservices'
import { concat, EMPTY, firstValueFrom, materialize, of, Subject, throwError, toArray } from 'rxjs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createNode } from '../../src/index.ts'
import * as nestjs from '../../src/nestjs/index.ts'
import { moduleOf, NestApps } from '../support/add-ons/nest-apps.ts'
import { importReleaseWithNest, isInHistory, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { until } from '../support/until.ts'

const current = { createNode, ...nestjs }
const ERROR = { status: 'error', message: 'sold out' }

for (const release of WIRE_RELEASES) {
  describe.skipIf(!isInHistory(release)).each(['client', 'server'])(`with a Nest %s of release ${release}`, (side) => {
    const apps = new NestApps()
    const updates = new Subject<number>()
    const failure = throwError(() => new RpcException(ERROR))
    let client: nestjs.ShoalClient

    beforeAll(async () => {
      const released = await importReleaseWithNest(release)
      const [serving, calling] = side === 'server' ? [released, current] : [current, released]
      const options = { cluster: 'mixed-nestjs', bind: '127.0.0.1:0' }
      const server = apps.add(await serving.createNode({ ...options, name: 'server' }))
      const web = apps.add(await calling.createNode({ ...options, name: 'web', seeds: [server.address] }))
      const app = moduleOf(
        ['shop.none', () => EMPTY],
        ['shop.one', (id: number) => ({ id })],
        ['shop.many', () => of(1, 2, 3)],
        ['shop.failFirst', () => failure],
        ['shop.failLater', () => concat(of(1), failure)],
        ['shop.follow', () => updates],
      )
      await apps.serve(app, { strategy: new serving.ShoalServer({ node: server }) })
      await web.waitForServices(['shop'])
      // The timeout is long, so that only unsubscribing can cancel a handler.
      client = apps.add(new calling.ShoalClient({ node: web, call: { timeout: 3_600_000 } }))
    })
    afterAll(() => apps.close())

    it.each([
      { pattern: 'shop.none', expected: ['complete'] },
      { pattern: 'shop.one', expected: [{ id: 7 }, 'complete'] },
      { pattern: 'shop.many', expected: [1, 2, 3, 'complete'] },
      { pattern: 'shop.failFirst', expected: [{ error: ERROR }] },
      { pattern: 'shop.failLater', expected: [1, { error: ERROR }] },
    ])('the client receives the values and the end of $pattern', async ({ pattern, expected }) => {
      const seen = await firstValueFrom(client.send(pattern, 7).pipe(materialize(), toArray()))
      const described = seen.map(({ kind, value, error }) => ({ N: value, E: { error }, C: 'complete' })[kind])
      expect(described).toEqual(expected)
    })

    it('unsubscribing after the first value cancels the handler', async () => {
      const first = firstValueFrom(client.send('shop.follow', 7))
      await until('the handler has a subscriber', () => updates.observed)
      updates.next(1)
      expect(await first).toBe(1)
      await until('the handler has no subscriber', () => !updates.observed)
    })
  })
}
