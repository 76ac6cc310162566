/**
 * Generates a cluster with ordinary noise from a seed, injects one fault or none, and asks the service map and `doctor`
 * for the first cause. The noise consists of methods that are slow by design, typed errors, invalid input, rare methods
 * and a rolling deploy.
 */
import { z } from 'zod'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { currentCall, defineService, method, type NodeOptions, RpcError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { pool } from '../../support/rpc/overload-scene.ts'
import { askDoctor, askMap, type FirstCause } from './incident-tools.ts'

export const FAULTS = [
  'throwing',
  'refusing',
  'hanging',
  'newly slow',
  'bad instance',
  'no instance',
  'missing method',
  'changed schema',
  'crash loop',
  'cut link',
  'failing consumer',
  'slow consumer',
  'refusing consumer',
  'flooding client',
  'slow database',
  'bursts',
  'bursts',
  'none',
  'none',
  'none',
  'none',
] as const
type Fault = (typeof FAULTS)[number]

/** The words by which a finding of either tool names the kind of a cause. Bursts succeed, so they are no incident. */
const KINDS: Record<Exclude<Fault, 'none' | 'bursts'>, RegExp> = {
  throwing: /\d+% fail|calls fail|REMOTE/,
  refusing: /UNAVAILABLE/,
  hanging: /takes|no answer|DEADLINE_EXCEEDED/,
  'newly slow': /takes|DEADLINE_EXCEEDED/,
  'bad instance': /fail on \w+-\d+|on '\w+-\d+' failed with REMOTE/,
  'no instance': /no instance|died/,
  'missing method': /NO_METHOD/,
  'changed schema': /INVALID_ARGUMENT/,
  'crash loop': /died|crash|restart|no instance/,
  'cut link': /UNREACHABLE|CONNECTION_LOST|cannot reach|no answer/,
  'failing consumer': /\d+% fail|REMOTE/,
  'slow consumer': /own work takes|members are slow/,
  'refusing consumer': /members refuse the events: UNAUTHORIZED/,
  'flooding client': /from clients|'backfill' makes [6-9]\d %/,
  'slow database': /own work takes/,
}

export interface Incident {
  readonly fault: Fault
  /** The service or group with the fault. For a cut link, it is the service that cannot be reached. */
  readonly culprit: string | undefined
  /** The further service that uses a slow database. */
  readonly accomplice?: string
  readonly map: FirstCause | undefined
  readonly doctor: FirstCause | undefined
}

const ignore = (): void => {}
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore }
const NAMES = ['cart', 'orders', 'payments', 'search', 'stock', 'users']
const INPUT = z.object({ id: z.number() })
const ERRORS = { NOT_FOUND: z.string() }

function contractOf(name: string, fault?: Fault) {
  const input = fault === 'changed schema' ? INPUT.extend({ currency: z.string() }) : INPUT
  const methods = {
    archive: method(),
    find: method({ input: INPUT }),
    rare: method(),
    lookUp: method({ maxInFlight: 2 }),
  }
  const work = fault === 'missing method' ? {} : { work: method({ input }) }
  return defineService(name, { version: fault ? '1.1.0' : '1.0.0', errors: ERRORS }, { ...methods, ...work })
}

export async function simulateIncident(seed: number): Promise<Incident> {
  const random = seededRandom(seed)
  const between = (min: number, max: number): number => min + randomInt(random, max - min + 1)
  const pick = <Item>(items: readonly Item[]): Item => items[randomInt(random, items.length)]!
  const fault = FAULTS[seed % FAULTS.length]!
  const net = createTestNetwork({ seed })
  const start = async (name: string, authorize?: NodeOptions['authorize']): Promise<ShoalNode> =>
    (await net.node({ name, logger: SILENT, ...(authorize && { authorize }) })).on('fault', ignore)

  const names = [...NAMES]
  const services = Array.from(
    { length: between(3, 5) },
    () => names.splice(randomInt(random, names.length), 1)[0]!,
  ).map((name) => ({
    name,
    contract: contractOf(name),
    callees: new Set<number>(),
    nodes: [] as ShoalNode[],
    workMs: between(1, 20),
    archiveMs: random() < 0.4 ? between(300, 1_500) : 0,
  }))
  type Service = (typeof services)[number]
  for (let index = 1; index < services.length; index++)
    for (let callers = between(1, 2); callers > 0; callers--) services[randomInt(random, index)]!.callees.add(index)
  const target = pick(services)
  const sharer = pick(services.filter((each) => each !== target))
  const database = pool(net, 4, () => slowMs / 2)
  const [slowMs, failingShare, obeysSignal] = [pick([700, 2_000, 8_000]), pick([0.3, 1, 1]), random() < 0.5]
  const [timeout, style] = [pick([2_000, 5_000, 10_000]), pick(['callCb', 'remote'] as const)]
  const call = (node: ShoalNode, { contract }: Service, name: string, id: unknown = 1): Promise<unknown> =>
    node[style](contract, name as 'rare', [{ id }] as never, { timeout })
  let [isInjected, isOver, started] = [false, false, 0]

  const deploy = async (service: Service, change?: Fault, name = `${service.name}-${++started}`): Promise<void> => {
    const node = await start(name)
    const has = (kind: Fault): boolean => isInjected && service === target && fault === kind
    const work = async (): Promise<void> => {
      await net.sleep(has('newly slow') ? slowMs : service.workMs * (0.5 + random()))
      if (isInjected && fault === 'slow database' && [target, sharer].includes(service)) await database()
      if (has('hanging'))
        await new Promise((resolve) => obeysSignal && currentCall()?.signal.addEventListener('abort', resolve))
      if (has('refusing')) throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
      if (has('throwing') && random() < failingShare) throw new Error('the database is down')
      if (has('bad instance') && node === service.nodes[0]) throw new Error('the disk is full')
      for (const callee of service.callees) await call(node, services[callee]!, 'work')
      if (service === services[0]) await node.publish('work.done', null)
    }
    const find = (): void => {
      if (random() < 0.3) throw service.contract.errors.NOT_FOUND('no such item')
    }
    const others = {
      find,
      archive: () => net.sleep(service.archiveMs),
      rare: () => net.sleep(between(1, 900)),
      lookUp: () => net.sleep(40),
    }
    await node.provide(
      contractOf(service.name, change),
      (change === 'missing method' ? others : { ...others, work }) as never,
    )
    service.nodes.push(node)
  }
  const rollOut = async (service: Service, change?: Fault): Promise<void> => {
    for (let left = service.nodes.length; left > 0; left--) {
      await deploy(service, change)
      await net.sleep(1_000)
      await service.nodes.shift()?.leave()
    }
  }
  const repeat = async (meanMs: number, action: () => Promise<unknown>): Promise<void> => {
    for (await net.sleep(meanMs * random()); !isOver; await net.sleep(meanMs * (0.5 + random()))) action().catch(ignore)
  }
  const crashRepeatedly = async (): Promise<void> => {
    const keepsName = random() < 0.5
    while (!isOver) {
      const node = target.nodes.pop()!
      net.crash(node)
      await net.sleep(between(500, 2_000))
      await deploy(target, undefined, keepsName ? node.name : undefined)
      await net.sleep(between(2_000, 4_000))
    }
  }

  const [observer, web, mailer] = [
    await start('observer'),
    await start('web-1'),
    await start(
      'mailer-1',
      ({ service }) => !(isInjected && fault === 'refusing consumer' && service === 'shoal.events'),
    ),
  ]
  for (const service of services)
    for (let left = service === target && fault === 'bad instance' ? 3 : between(1, 2); left > 0; left--)
      await deploy(service)
  const consume = async (): Promise<void> => {
    await net.sleep(isInjected && fault === 'slow consumer' ? 2 * slowMs : 20)
    if (isInjected && fault === 'failing consumer') throw new Error('the mail server is down')
  }
  // Without retries, a group loses the events that it cannot take, and the fault EVENT_LOST says so.
  const mustWait = fault === 'slow consumer' || fault === 'refusing consumer'
  await mailer.subscribe('work.*', consume, {
    group: 'mailer',
    retries: mustWait ? 3 : pick([0, 3]),
    ...(mustWait && { maxInFlight: 2 }),
  })
  await net.settled()
  void repeat(between(150, 300), () => call(web, services[0]!, 'work'))
  for (const service of services) {
    if (service.archiveMs > 0) void repeat(between(500, 2_000), () => call(web, service, 'archive'))
    void repeat(700, () => call(web, service, 'find', random() < 0.1 ? 'not a number' : 1))
    void repeat(15_000, () => call(web, service, 'rare'))
  }
  await net.advance(2_000)

  isInjected = true
  const caller = services.find(({ callees }) => callees.has(services.indexOf(target)))
  if (fault === 'no instance') for (const node of target.nodes) net.crash(node)
  if (fault === 'missing method' || fault === 'changed schema') rollOut(target, fault).catch(ignore)
  if (fault === 'crash loop') crashRepeatedly().catch(ignore)
  if (fault === 'bursts') {
    const size = between(10, 40)
    void repeat(between(1_500, 4_000), () =>
      Promise.all(Array.from({ length: size }, () => call(web, target, 'lookUp'))),
    )
  }
  if (fault === 'flooding client') {
    const stub = (await net.client({ name: 'backfill', logger: SILENT })).stub(target.name, { timeout: 1_000 })
    const flood = async (): Promise<void> => {
      while (!isOver) await stub['lookUp']!().catch(() => net.sleep(200))
    }
    for (let workers = between(100, 200); workers > 0; workers--) flood().catch(ignore)
    void repeat(250, () => call(web, target, 'lookUp'))
  }
  if (fault === 'cut link') {
    net.cut(caller?.nodes ?? web, target.nodes)
    net.cut(target.nodes, caller?.nodes ?? web)
  }
  // A deploy must not repair the fault. It may be under way while the tools run.
  const deployed = pick(services.filter((each) => each !== target && (each !== caller || fault !== 'cut link')))
  const ageMs = between(12_000, 18_000)
  net
    .sleep(ageMs + between(-6_000, 2_000))
    .then(() => rollOut(deployed))
    .catch(ignore)
  await net.advance(ageMs)

  const map = await askMap(net, observer)
  const nodes = () => [
    observer,
    web,
    mailer,
    ...services.flatMap((each) => (each === target && fault === 'no instance' ? [] : each.nodes)),
  ]
  const doctor = await askDoctor(net, observer, nodes, [...NAMES, 'mailer'])
  isOver = true
  await net.close()
  const culprit = fault.endsWith('consumer') ? 'mailer' : target.name
  if (fault === 'none' || fault === 'bursts') return { fault, culprit: undefined, map, doctor }
  return { fault, culprit, ...(fault === 'slow database' && { accomplice: sharer.name }), map, doctor }
}

/** Whether a tool names the culprit and the kind of cause first or, in a healthy run, reports no failure. */
export function isRight({ fault, culprit, accomplice = culprit }: Incident, first: FirstCause | undefined): boolean {
  if (fault === 'none' || fault === 'bursts') return first?.isFailing !== true
  return first !== undefined && [culprit, accomplice].includes(first.name) && KINDS[fault].test(first.text)
}

/** The one answer of an operator who reads the map first, and runs `doctor` if the map shows no failure. */
export function combined({ map, doctor }: Incident): FirstCause | undefined {
  return [map, doctor].find((first) => first?.isFailing) ?? map ?? doctor
}
