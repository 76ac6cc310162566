/**
 * A router that adds latency. It runs on the switch of a test network, receives IP packets wrapped in UDP datagrams,
 * delays each packet, and forwards it to the host given by the last byte of its destination address. Jitter can reorder
 * packets.
 */

import { createSocket } from 'node:dgram'
import { serveRequests } from '../../../harness/serve-requests.ts'

/** The one-way delay in ms. Each packet gets a random delay within `jitterMs` of `delayMs`. */
export interface Delay {
  readonly delayMs: number
  readonly jitterMs: number
}

const IPV4_HEADER_BYTES = 20
const LAST_BYTE_OF_DESTINATION = 19

const [address = '', port = ''] = process.argv.slice(2)
const network = address.slice(0, address.lastIndexOf('.'))
const socket = createSocket('udp4')
let delay: Delay = { delayMs: 0, jitterMs: 0 }

socket.on('message', (packet) => {
  const isIpv4 = packet.length >= IPV4_HEADER_BYTES && (packet[0] as number) >> 4 === 4
  if (!isIpv4) return
  const to = `${network}.${packet[LAST_BYTE_OF_DESTINATION]}`
  const { delayMs, jitterMs } = delay
  // Send errors are ignored. If the host is gone, the packet is simply lost.
  setTimeout(() => socket.send(packet, Number(port), to, () => {}), delayMs + (2 * Math.random() - 1) * jitterMs)
})

const handlers = {
  setDelay(wanted: Delay): void {
    delay = wanted
  },
}

export type RelayRequests = typeof handlers

socket.bind(Number(port), address, () => serveRequests(handlers))
