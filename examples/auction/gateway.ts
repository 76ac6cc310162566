/** Serves the page, and turns all other HTTP requests into calls to the auction processes. */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createGateway } from '../../src/http/index.ts'
import { Auction, LOTS } from './contract.ts'
import { startNode } from './node.ts'

const read = (name: string): string => readFileSync(new URL(`page/${name}`, import.meta.url), 'utf8')
const FILES = new Map([
  ['/', { type: 'text/html', text: read('index.html') }],
  ['/page.css', { type: 'text/css', text: read('page.css') }],
  ['/page.js', { type: 'text/javascript', text: read('page.js') }],
  ['/lots', { type: 'application/json', text: JSON.stringify(LOTS) }],
])

const node = await startNode()
const gateway = createGateway(node, [Auction], { retry: true })
const server = createServer((request, response) => {
  const file = FILES.get(request.url?.split('?')[0] ?? '')
  if (file === undefined) gateway.listener(request, response)
  else response.writeHead(200, { 'content-type': `${file.type}; charset=utf-8` }).end(file.text)
})
server.listen(Number(process.env['PORT'] ?? 0), '127.0.0.1', () => {
  process.send?.({ address: node.address, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` })
})
