/** Tests `shoal doctor` against nodes with expiring certificates, and against a node that sends malformed responses. */

import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { eventually } from '../../support/cli/run-cli.ts'
import { doctorFailures, doctorFindings } from '../../support/cli/run-doctor.ts'
import { until } from '../../support/until.ts'

const HOUR_MS = 3_600_000
const nodes: ShoalNode[] = []

async function start(options: NodeOptions): Promise<ShoalNode> {
  const seeds = nodes.slice(0, 1).map(({ address }) => address)
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', seeds, ...options })
  nodes.push(node.on('fault', () => {}))
  await until('all know each other', () => nodes.every((each) => each.members().length === nodes.length))
  return node
}

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.close()))
})

it('reports expiring and expired certificates, with or without a client certificate', async () => {
  const authority = new CertificateAuthority()
  const tls = (name: string, endsInMs: number) => ({
    ...authority.issue({ names: [name], validMs: [-HOUR_MS, endsInMs] }),
    ca: authority.ca,
  })
  const { address } = await start({ name: 'good', rpc: { tls: tls('good', HOUR_MS) } })
  await start({ name: 'soon', rpc: { tls: tls('soon', HOUR_MS / 10) } })
  const ended = await start({ name: 'ended', rpc: { tls: tls('ended', 20_000) } })
  await until(
    'the certificate has expired',
    () => Date.now() > Date.parse(ended.inspect().rpc.expires?.cert ?? '') + 1_000,
    { within: 40_000 },
  )
  const { cert, key, ca } = tls('ops', HOUR_MS)
  const own = { SHOAL_CERT: cert, SHOAL_CERT_KEY: key, SHOAL_CA: ca, SHOAL_CERT_NAME: 'ops' }
  const expected = [
    expect.stringMatching(/^certificates: the certificate of 'ended' expired \d+ s ago: renew it/),
    expect.stringMatching(
      /^certificates: the certificate of 'soon' expires in \d min: renew it in SHOAL_TLS_CERT_FILE/,
    ),
  ]
  await eventually(async () => {
    expect(await Promise.all([doctorFailures(address, own), doctorFailures(address)])).toEqual([expected, expected])
  })
})

it('prints a note about a node with malformed responses, and still checks the other nodes', async () => {
  const { address } = await start({ name: 'good' })
  async function* nulls(): AsyncGenerator<null> {
    yield null
  }
  await start({
    name: 'odd',
    use: [
      async ({ service, method }, next) =>
        service !== NODE_MODULE ? next() : method === 'figures' ? nulls() : { served: 7 },
    ],
  })
  await eventually(async () => {
    const found = await doctorFindings(address)
    expect(found.filter(({ ok, remark }) => !ok || remark)).toEqual([
      { check: 'calls', ok: true, remark: true, text: "no stats from 'odd': the response is malformed" },
    ])
    expect(found).toContainEqual({
      check: 'memory',
      ok: true,
      text: "not checked: 'odd'; no other node is near its limit",
    })
  })
})
