import { format } from 'node:util'
import Fastify from 'fastify'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { type LogFields, type Logger, ShoalError } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

/** Its methods need `this`, like those of pino and winston. */
class RecordingLogger implements Logger {
  readonly records: { level: string; message: string; fields: LogFields }[] = []

  debug(message: string, fields: LogFields): void {
    this.records.push({ level: 'debug', message, fields })
  }
  info(message: string, fields: LogFields): void {
    this.records.push({ level: 'info', message, fields })
  }
  warn(message: string, fields: LogFields): void {
    this.records.push({ level: 'warn', message, fields })
  }
  error(message: string, fields: LogFields): void {
    this.records.push({ level: 'error', message, fields })
  }

  of(event: string): RecordingLogger['records'] {
    return this.records.filter(({ fields }) => fields['event'] === event)
  }
}

let net: TestNetwork
let logger: RecordingLogger
let warningCodes: unknown[]

beforeEach(() => {
  net = createTestNetwork()
  logger = new RecordingLogger()
  warningCodes = []
  vi.spyOn(process, 'emitWarning').mockImplementation((_warning, options) => {
    warningCodes.push((options as { code?: string }).code)
  })
})
afterEach(async () => {
  await net.close()
  vi.restoreAllMocks()
})

it('logs members that join, leave and die, with structured fields', async () => {
  await net.node({ name: 'a', logger })
  const [b, c] = [await net.node({ name: 'b' }), await net.node({ name: 'c' })]
  await net.settled()
  await net.run(b.shutdown())
  net.crash(c)
  await net.settled()
  expect(logger.of('member.join')).toContainEqual({
    level: 'info',
    message: "member 'b' joined the cluster",
    fields: { event: 'member.join', member: 'b', address: b.address, node: 'a', cluster: 'test' },
  })
  expect(logger.of('member.leave')).toMatchObject([{ level: 'info', fields: { member: 'b' } }])
  expect(logger.of('member.dead')).toMatchObject([{ level: 'warn', fields: { member: 'c' } }])
})

it('logs only the first and the last remote instance of a service above debug level', async () => {
  await net.node({ name: 'a', logger })
  const providers = [await net.node({ name: 'b' }), await net.node({ name: 'c' })]
  for (const provider of providers) await provider.provide('users', { get: () => 1 }, { version: '1.2.0' })
  await net.settled()
  for (const provider of providers) await net.run(provider.shutdown())
  expect(logger.of('service.up').map(({ level }) => level)).toEqual(['info', 'debug'])
  expect(logger.of('service.down')).toMatchObject([
    { level: 'debug', fields: { member: 'b', instances: 1 } },
    { level: 'warn', fields: { service: 'users', member: 'c', version: '1.2.0', instances: 0 } },
  ])
})

it('logs a fault with its code and stack, and emits no process warning for it', async () => {
  const node = await net.node({ logger })
  node.report(new TypeError('broken'))
  node.report(new ShoalError('JOIN_FAILED', 'alone'))
  expect(logger.of('fault')).toMatchObject([
    { level: 'error', message: 'broken', fields: { code: 'FAULT', stack: expect.stringContaining('\n    at ') } },
    { level: 'warn', message: 'alone', fields: { code: 'JOIN_FAILED' } },
  ])
  expect(warningCodes).toEqual([])
})

it('logs a fault of a starting node exactly once', async () => {
  const seed = await net.node({ name: 'seed' })
  const node = await net.node({ seeds: [seed], logger, admitMember: () => 'not wanted' })
  await net.advance(100)
  expect(logger.of('fault')).toMatchObject([{ fields: { code: 'MEMBER_REFUSED', member: 'seed', node: node.name } }])
})

it('logs a fault of a starting node even if the start then fails', async () => {
  const seed = await net.node({ name: 'seed' })
  const starting = net.node({ seeds: [seed], logger, requireSeed: true, admitMember: () => 'not wanted' })
  await expect(starting).rejects.toMatchObject({ code: 'JOIN_FAILED' })
  expect(logger.of('fault')).toMatchObject([{ fields: { code: 'MEMBER_REFUSED' } }])
})

it('moves a burst of one kind of record to debug level, says so once, and still logs other kinds', async () => {
  const node = await net.node({ logger })
  const reportPeerError = (): void => node.report(new ShoalError('PEER_ERROR', 'failed'))
  for (let i = 0; i < 100; i++) reportPeerError()
  node.report(new ShoalError('STALLED', 'blocked'))
  await net.advance(1_000)
  reportPeerError()
  const levels = logger.of('fault').map(({ level }) => level)
  expect(levels).toEqual([...Array(20).fill('warn'), ...Array(80).fill('debug'), 'warn', 'warn'])
  expect(logger.of('log.limited')).toMatchObject([{ level: 'warn', fields: { kind: 'PEER_ERROR' } }])
})

it('escapes line breaks, terminal codes and format specifiers in text from another node', async () => {
  const node = await net.node({ name: 'a', logger })
  const name = 'b\nERROR forged\u001b[2J\u2028%s%%d'
  await net.node({ name })
  await net.settled()
  node.report(new Error(name))
  const { message, fields } = logger.of('member.join').at(-1) ?? expect.unreachable()
  expect(message).toBe(String.raw`member 'b\u000aERROR forged\u001b[2J\u2028\u0025s\u0025\u0025d' joined the cluster`)
  expect(fields['member']).toBe(String.raw`b\u000aERROR forged\u001b[2J\u2028%s%%d`)
  expect(format(message, fields)).toBe(`${message} ${format(fields)}`)
  expect(logger.of('fault')[0]?.fields['stack']).toMatch(/^Error: b\n {4}ERROR forged\\u001b/)
})

it('passes the fields first to pino, which Fastify uses as its logger', async () => {
  const lines: unknown[] = []
  const { log } = Fastify({ logger: { level: 'error', stream: { write: (line) => lines.push(JSON.parse(line)) } } })
  const node = await net.node({ logger: log })
  node.report(new Error('broken'))
  expect(lines).toMatchObject([{ event: 'fault', msg: 'broken' }])
})

it('passes the fields first to a logger that looks like bunyan', async () => {
  const error = vi.fn()
  const node = await net.node({ logger: Object.assign(logger, { addSerializers: {}, error }) })
  node.report(new Error('broken'))
  expect(error.mock.calls).toEqual([[expect.objectContaining({ event: 'fault' }), 'broken']])
})

it.each([
  [
    'throws',
    (): never => {
      throw new Error('disk full')
    },
  ],
  ['rejects', () => Promise.reject(new Error('disk full'))],
])('keeps the node working and warns once if the logger %s', async (_how, fail) => {
  const node = await net.node({ logger: { debug: fail, info: fail, warn: fail, error: fail } })
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  await (await net.node()).provide('users', { get: () => 1 })
  await net.settled()
  expect(await net.run(node.callCb('users', 'get', []))).toBe(1)
  expect([faults, warningCodes]).toEqual([[], ['SHOAL_LOGGER_FAILED']])
})

it.each([null, 'console', { info: () => {} }])('rejects the logger %o with INVALID_OPTION', async (invalid) => {
  await expect(net.node({ logger: invalid as never })).rejects.toMatchObject({
    code: 'INVALID_OPTION',
    message: expect.stringContaining('debug, info, warn and error'),
  })
})

it('prints one line for each record of `console`, and no debug records', async () => {
  const printed: unknown[][] = []
  for (const level of ['debug', 'info', 'warn', 'error'] as const)
    vi.spyOn(console, level).mockImplementation((...args) => void printed.push([level, ...args]))
  await net.node({ name: 'a', logger: console })
  const b = await net.node({ name: 'b' })
  await net.settled()
  net.crash(b)
  await net.advance(60_000)
  expect(printed).toContainEqual(['info', "[shoal a] member 'b' joined the cluster"])
  expect(printed).toContainEqual(['warn', "[shoal a] member 'b' was declared dead"])
  expect(printed.filter((args) => args[0] === 'debug' || args.length > 2)).toEqual([])
})

it('prints the reason for a pause to `console`', async () => {
  const info = vi.spyOn(console, 'info').mockImplementation(() => {})
  const node = await net.node({ name: 'a', logger: console })
  const registration = await node.provide('mail', { send: () => {} })
  await net.run(registration.pause('the disk\nis full'))
  expect(info).toHaveBeenLastCalledWith(expect.stringMatching(/'mail' is down on 'a'.*: the disk.+is full$/))
})
