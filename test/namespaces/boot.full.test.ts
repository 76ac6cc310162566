/** Nodes that start while their machine boots, before its network is up and while a disk is read-only. */
import { expect, it } from 'vitest'
import { networkMissing, SwitchedHosts } from '../../harness/switched-hosts.ts'
import { NodeProcesses } from '../support/nodes/node-process.ts'
import { until } from '../support/until.ts'

it.skipIf(networkMissing() !== undefined)('nodes start before their network, and join once it is there', async () => {
  const [network, processes] = await Promise.all([SwitchedHosts.make(2), NodeProcesses.prepare()])
  try {
    const [seed, own] = [`${network.address(1)}:7946`, network.address(2)]
    const options = { cluster: 'boot', seeds: [seed], bind: '0.0.0.0:7946', insecure: true }
    const first = await processes.start('first', options, network.enter(1))
    await first.process.request('provide', 'on-first')

    network.run(2, ['ip', 'address', 'flush', 'dev', 'eth0'])
    network.setLink(2, 'down')
    const onReadOnlyDisk = ['unshare', '-m', 'sh', '-c', 'mount -t tmpfs -o ro tmpfs /mnt && exec "$@"', 'sh']
    const enter = [...network.enter(2), ...onReadOnlyDisk]
    const second = await processes.start('second', { ...options, snapshot: '/mnt/members.json' }, enter)
    await second.process.request('provide', 'on-second')
    expect(second.address).toBe('127.0.0.1:7946')
    const bound = processes.start('bound', { ...options, bind: `${own}:7950` }, network.enter(2))
    for (const words of ['has no network yet', 'EROFS']) {
      await until(`a fault says ${words}`, async () => {
        const { faults } = await second.process.request('heard')
        return faults.some((fault) => fault.includes(words))
      })
    }

    network.run(2, ['ip', 'address', 'add', `${own}/24`, 'dev', 'eth0'])
    network.setLink(2, 'up')
    const all = [first.process, second.process, (await bound).process]
    await processes.untilAll('all see each other', all, ({ members }) =>
      ['first', 'second', 'bound'].every((name) => members[name] === 'alive'),
    )
    const call = (from: typeof first, service: string): Promise<boolean> =>
      from.process.request('attempt', service, 'who', [], { timeout: 2_000 }).then(({ ok }) => ok)
    await until('each calls the other', async () => (await call(first, 'on-second')) && call(second, 'on-first'))
  } finally {
    await processes.stop()
    await network.remove()
  }
})
