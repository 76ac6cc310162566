/** A handler's status and headers on real sockets, in a cluster that mixes the latest release with this version. */
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway, setResponse } from '../../src/http/index.ts'
import { defineService, method } from '../../src/index.ts'
import { WebServers } from '../support/http/http-shop.ts'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { importReleaseWithGateway, isInHistory, LATEST_RELEASE } from '../support/package/released-versions.ts'

const VERSION = { version: '1.0.0' }

it.skipIf(!isInHistory(LATEST_RELEASE))(
  `a gateway of ${LATEST_RELEASE} applies setResponse, and a handler of ${LATEST_RELEASE} that relays the result does not`,
  async () => {
    const released = await importReleaseWithGateway(LATEST_RELEASE)
    const [nodes, servers] = [new TestNodes(), new WebServers()]
    onTestFinished(() => servers.close().then(() => nodes.close()))
    const [provider, gateway] = await nodes.startAll('provider', 'gateway')
    const old = await released.createNode({ cluster: nodes.cluster, bind: '127.0.0.1:0', seeds: [provider.address] })
    onTestFinished(() => old.close())

    const http = { route: 'POST /login', statuses: [201] }
    const Users = defineService('users', VERSION, { login: method<[], string>({ http, input: z.void() }) })
    const OldUsers = released.defineService('users', VERSION, { login: released.method({ http, input: z.void() }) })
    const login = released.method({ http: 'POST /relay', input: z.void() })
    const Relay = released.defineService('relay', VERSION, { login })
    await provider.provide(Users, {
      login() {
        setResponse({ status: 201, headers: { 'set-cookie': ['a=1', 'b=2'] } })
        return 'ada'
      },
    })
    await old.provide(Relay, { login: () => old.stub(OldUsers).login() })
    await Promise.all([old.waitForServices(['users']), gateway.waitForServices(['users', 'relay'])])
    const url = await servers.listen(createGateway(gateway, [Users, Relay]).listener)
    const oldUrl = await servers.listen(released.createGateway(old, [OldUsers]).listener)
    const post = async (target: string): Promise<unknown[]> => {
      const response = await fetch(target, { method: 'POST' })
      return [response.status, response.headers.getSetCookie(), await response.json()]
    }

    expect(await post(`${url}/login`)).toEqual([201, ['a=1', 'b=2'], 'ada'])
    expect(await post(`${oldUrl}/login`)).toEqual([201, ['a=1', 'b=2'], 'ada'])
    expect(await post(`${url}/relay`)).toEqual([200, [], 'ada'])
    expect(JSON.stringify(old.inspect().rpc)).not.toContain('unknown-frame')
  },
)
