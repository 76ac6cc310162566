/**
 * A DNS server on loopback that answers SRV, A and AAAA queries from a table, and all others with an error (RFC 1035,
 * RFC 2782).
 */
import { createSocket, type Socket } from 'node:dgram'
import { ipToBytes } from '../../../src/base/address.ts'

export interface SrvRecord {
  readonly port: number
  readonly target: string
}

/** The records by name. A string is an IP address. They may change while the server runs. */
export type DnsRecords = Readonly<Record<string, readonly (SrvRecord | string)[]>>

const TYPE_A = 1
const TYPE_AAAA = 28
const TYPE_SRV = 33
const CLASS_IN = 1
const ANSWER = 0x8180 // The flags of a response with recursion available.
export const RESPONSE_CODES = { SERVFAIL: 2, NXDOMAIN: 3, REFUSED: 5 } as const

export class NameServer {
  readonly #socket: Socket

  private constructor(socket: Socket) {
    this.#socket = socket
  }

  /** `missingCode` is the response code for a name that is not in the table. */
  static start(records: DnsRecords, missingCode: number = RESPONSE_CODES.NXDOMAIN): Promise<NameServer> {
    const socket = createSocket('udp4')
    socket.on('message', (query, { address, port }) => socket.send(reply(query, records, missingCode), port, address))
    return new Promise((resolve) => socket.bind(0, '127.0.0.1', () => resolve(new NameServer(socket))))
  }

  get address(): string {
    return `127.0.0.1:${this.#socket.address().port}`
  }

  close(): Promise<void> {
    return new Promise((resolve) => this.#socket.close(() => resolve()))
  }
}

function reply(query: Buffer, records: DnsRecords, missingCode: number): Buffer {
  const labels: string[] = []
  let at = 12
  for (let length = query[at] ?? 0; length > 0; length = query[at] ?? 0) {
    labels.push(query.toString('latin1', at + 1, at + 1 + length))
    at += 1 + length
  }
  const question = query.subarray(12, at + 5)
  const found = (records[labels.join('.')] ?? []).filter((record) => typeOf(record) === query.readUInt16BE(at + 1))
  const header = Buffer.alloc(12)
  query.copy(header, 0, 0, 2)
  header.writeUInt16BE(found.length === 0 ? ANSWER | missingCode : ANSWER, 2)
  header.writeUInt16BE(1, 4)
  header.writeUInt16BE(found.length, 6)
  return Buffer.concat([header, question, ...found.map(answer)])
}

function typeOf(record: SrvRecord | string): number {
  if (typeof record !== 'string') return TYPE_SRV
  return record.includes(':') ? TYPE_AAAA : TYPE_A
}

function answer(record: SrvRecord | string): Buffer {
  const data = typeof record === 'string' ? Buffer.from(ipToBytes(record) ?? []) : srvData(record)
  const fixed = Buffer.alloc(12)
  fixed.writeUInt16BE(0xc00c, 0) // A pointer to the name in the question.
  fixed.writeUInt16BE(typeOf(record), 2)
  fixed.writeUInt16BE(CLASS_IN, 4)
  fixed.writeUInt16BE(data.length, 10) // The record's length follows the TTL.
  return Buffer.concat([fixed, data])
}

function srvData({ port, target }: SrvRecord): Buffer {
  const fixed = Buffer.alloc(6)
  fixed.writeUInt16BE(port, 4) // The port follows the priority and weight.
  const labels = target.split('.').map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`))
  return Buffer.concat([fixed, ...labels, Buffer.of(0)])
}
