/** Checks how the Serf tests classify the log lines of agents. This file starts no agent. */
import { expect, it } from 'vitest'
import { isProtocolError } from '../support/membership/serf.ts'

it.each([
  '[ERR] memberlist: Failed to decode alive message: msgpack decode error from=127.0.0.1:1',
  '[ERR] memberlist: Decrypt packet failed: No installed keys could decrypt the message from=127.0.0.1:1',
  '[ERR] memberlist: msg type (99) not supported from=127.0.0.1:1',
  '[WARN] memberlist: Got invalid checksum for UDP packet: 1, 2',
  '[ERR] memberlist: Failed push/pull merge: Node protocol version is incompatible',
  '[WARN] serf: Received message of unknown type: 200',
  '[ERR] serf: Remote state has bad type prefix: 7',
])('reports %s', (line) => expect(isProtocolError(line)).toBe(true))

it.each([
  '[WARN] memberlist: Refuting a suspect message (from: serf-2)',
  '[ERR] memberlist: Failed fallback ping: read tcp 127.0.0.1:1->127.0.0.2:2: i/o timeout',
  '[ERR] memberlist: Push/Pull with serf-3 failed: dial tcp 127.0.0.1:1: connect: connection refused',
  '[ERR] memberlist: failed to receive: EOF from=127.0.0.1:1',
  '[ERR] agent.ipc: failed to decode request header: connection reset by peer',
  '[WARN] serf: Shutdown without a Leave',
])('ignores %s', (line) => expect(isProtocolError(line)).toBe(false))
