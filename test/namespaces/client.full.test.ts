/** An installed package calls an encrypted cluster from a laptop that no node can reach. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { networkMissing, SwitchedHosts } from '../../harness/switched-hosts.ts'
import { NodeProcesses } from '../support/nodes/node-process.ts'
import { BuiltPackage } from '../support/package/built-package.ts'

const [ROUTER, LAPTOP] = [3, 4]
const KEY = Buffer.alloc(32, 7).toString('base64')
const FORWARDED = '192.168.9.1:17947'

describe.skipIf(networkMissing() !== undefined)('a client in a private network', () => {
  let network: SwitchedHosts
  let processes: NodeProcesses
  let built: BuiltPackage

  beforeAll(async () => {
    network = await SwitchedHosts.make(4)
    processes = await NodeProcesses.prepare()
    built = await BuiltPackage.make()
    for (const [index, service] of ['orders', 'stock'].entries()) {
      const host = network.address(index + 1)
      const seeds = [`${network.address(1)}:7946`]
      const options = { bind: `${host}:7946`, rpc: { bind: `${host}:7947` }, seeds, keys: [KEY] }
      const { process } = await processes.start(`${service}-1`, options, network.enter(index + 1))
      await process.request('provide', service, { version: '1.0.0' })
    }
    await processes.untilAll('both services are known', processes.running, ({ services }) =>
      ['orders', 'stock'].every((service) => services[service]?.length === 1),
    )
    network.run(LAPTOP, ['ip', '-batch', '-'], 'address flush dev eth0\naddress add 192.168.9.2/24 dev eth0\n')
    network.run(ROUTER, ['ip', 'address', 'add', '192.168.9.1/24', 'dev', 'eth0'])
    const routing = 'echo 1 >ip_forward; echo 0 >conf/all/send_redirects; echo 0 >conf/eth0/send_redirects'
    network.run(ROUTER, ['sh', '-ec', `cd /proc/sys/net/ipv4; ${routing}`])
    const nat = `table ip nat {
      chain forwarded { type nat hook prerouting priority -100; tcp dport 17947 dnat to ${network.address(1)}:7947; }
      chain outgoing { type nat hook postrouting priority 100; snat to ${network.address(ROUTER)}; }
    }\n`
    network.run(ROUTER, ['nft', '-f', '-'], nat)
  })

  afterAll(async () => {
    await processes?.stop()
    await Promise.all([network?.remove(), built?.remove()])
  })

  /** Calls both services, and returns each result or error message. The program exits without closing its client. */
  async function callFromLaptop(options: object): Promise<string[]> {
    const program = `import { createClient, defineService, method } from 'shoal'
      const client = await createClient(${JSON.stringify(options)})
      for (const name of ['orders', 'stock']) {
        const stub = client.stub(defineService(name, { version: '1.0.0' }, { work: method() }))
        console.log(await stub.work(50).catch((error) => error.executed + ': ' + error.message))
      }`
    const env = { SHOAL_CLUSTER: processes.cluster, SHOAL_KEYS: KEY }
    const { code, stdout, stderr } = await built.run('mjs', program, { through: network.enter(LAPTOP), env })
    expect(code, stderr).toBe(0)
    return stdout.trimEnd().split('\n')
  }

  it('calls one node through a forwarded port, and names the port of a service on another node', async () => {
    const [orders, stock] = await callFromLaptop({ via: FORWARDED })
    expect(orders).toBe('orders-1')
    expect(stock).toMatch(/^no: .*7947/)
    expect(stock).toContain('stock-1')
  })

  it('calls every node through NAT, and causes no membership event', async () => {
    network.run(LAPTOP, ['ip', 'route', 'add', 'default', 'via', '192.168.9.1'])
    expect(await callFromLaptop({ seeds: [`${network.address(1)}:7946`] })).toEqual(['orders-1', 'stock-1'])
    for (const node of processes.running) {
      const { members } = await node.request('heard')
      expect(members.filter(({ name }) => name !== 'orders-1' && name !== 'stock-1')).toEqual([])
    }
  })
})
