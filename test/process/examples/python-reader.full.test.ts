/** Reads a shared feed with Python's `requests`, which buffers 512 bytes of a response that has no chunked encoding. */
import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { currentCall, defineService, stream } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

/** Debian's `python3-requests` serves only the system's Python, which need not be the first on the PATH. */
const PYTHON = ['/usr/bin/python3', 'python3'].find((path) => spawnSync(path, ['-c', 'import requests']).status === 0)
const PRINT_FIRST_EVENT = `
import sys, requests
session = requests.Session()
session.trust_env = False
response = session.get(sys.argv[1], headers={'Accept': 'text/event-stream'}, stream=True)
print(next(line for line in response.iter_lines() if line.startswith(b'data:')).decode())`

const Lots = defineService(
  'lots',
  { version: '1.0.0' },
  { watch: stream<[], { price: number }>({ http: { route: 'GET /feed', shared: true }, timeout: Infinity }) },
)

it.skipIf(PYTHON === undefined)(
  "Python's iter_lines() returns the only event of a shared feed that stays open",
  async () => {
    const nodes = new TestNodes()
    onTestFinished(() => nodes.close())
    const node = await nodes.start('web')
    await node.provide(Lots, {
      async *watch() {
        const cancelled = once(currentCall()!.signal, 'abort')
        yield { price: 5 }
        await cancelled
      },
    })
    const server = createServer(createGateway(node, [Lots]).listener).listen(0, '127.0.0.1')
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/feed`
    const { stdout } = await promisify(execFile)(PYTHON!, ['-c', PRINT_FIRST_EVENT, url], { timeout: 60_000 })
    expect(stdout.trim()).toMatch(/^data: ?\{"price":5\}$/)
  },
)
