/** The errors for a peer that has run out of file descriptors, which accepts connections and closes them at once. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { createClient, createNode } from '../../../src/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

const ENTRY = new URL('../../../dist/index.js', import.meta.url).href
/** The kernel resets the connection if the request has already arrived. That error blames no setting. */
const DESCRIPTORS_OR_RESET = /run out of file descriptors|(read|write) (ECONNRESET|EPIPE)/

it.each([
  ['without encryption', {}],
  ['with keys', { keys: [Buffer.alloc(32, 1).toString('base64')] }],
])('calls and joins %s name file descriptors as a possible cause', async (_, security) => {
  const options = { cluster: 'shop', ...security }
  const program = `
    import { openSync } from 'node:fs'
    import { createNode } from '${ENTRY}'
    const node = await createNode({ ...${JSON.stringify(options)}, bind: '127.0.0.1:0' })
    await node.provide('orders', { ping() {} })
    const exhaust = () => { try { for (;;) openSync('/dev/null') } catch {} }
    process.stdin.on('end', () => process.exit()).on('data', () => { exhaust(); setInterval(exhaust, 1); console.log('full') })
    console.log(node.address)`
  const args = ['-c', 'ulimit -n 100 && exec "$0" --input-type=module --eval "$1"', process.execPath, program]
  const peer = spawn('sh', args, { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void peer.kill('SIGKILL'))
  const seeds = [String(await once(peer.stdout, 'data')).trim()]
  const client = await createClient({ ...options, seeds })
  onTestFinished(() => client.close())
  peer.stdin.write('exhaust')
  await once(peer.stdout, 'data')

  const call = client.stub<{ ping(): void }>('orders').ping()
  expect(await rejection(call)).toMatchObject({ message: expect.stringMatching(/have run out of file descriptors/) })
  await expect(createClient({ ...options, seeds })).rejects.toThrow(DESCRIPTORS_OR_RESET)
  const node = await createNode({ ...options, bind: '127.0.0.1:0' })
  onTestFinished(() => node.close())
  expect(await node.join(seeds)).toMatchObject([{ error: expect.stringMatching(DESCRIPTORS_OR_RESET) }])
})
