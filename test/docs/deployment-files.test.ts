/** Checks the files in `examples/deploy` and the recipes of the guide against what a node needs, because users copy them. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { resolveOptions } from '../../src/node/options/resolve-options.ts'
import { STOP_HOOK_MS } from '../../src/node/services/service-hooks.ts'
import { LEAVE_TIMEOUT_MS } from '../../src/node/shutdown/node-lifecycle.ts'
import { DEPLOY_FOLDER, parseDeployFile as parse, type Yaml } from '../support/docs/deployment-files.ts'
import { temporaryFile } from '../support/temporary-file.ts'

const GOSSIP_PORT = 7_946
const CALLS_PORT = 7_947
const NODE_PORTS = [`${GOSSIP_PORT}/UDP`, `${GOSSIP_PORT}/TCP`, `${CALLS_PORT}/TCP`]
const SECRETS = { SHOAL_KEYS: Buffer.alloc(32, 1).toString('base64'), SHOAL_OPERATOR_TOKENS: 'a1'.repeat(32) }
const SECURE_OPTIONS = { keys: [SECRETS.SHOAL_KEYS], operators: { tokens: [SECRETS.SHOAL_OPERATOR_TOKENS] } }
/** The delay of `closeOnSignal` for a web server in Kubernetes. */
const DELAY_MS = 5_000
const MARGIN_MS = 5_000

type Variables = Readonly<Record<string, string>>

/** Returns the variables of a container, with the values that the kubelet would fill in. */
function environment(container: Yaml, namespace = 'shop'): Variables {
  const fields: Variables = { 'status.podIP': '10.1.2.3', 'metadata.name': 'pod-0', 'metadata.namespace': namespace }
  const secret: Variables = { keys: SECRETS.SHOAL_KEYS, 'operator-tokens': SECRETS.SHOAL_OPERATOR_TOKENS }
  const referencedValue = ({ fieldRef, secretKeyRef }: Yaml): string | undefined => {
    if (fieldRef !== undefined) return fields[fieldRef.fieldPath]
    return secretKeyRef.name === 'shoal' && !secretKeyRef.optional ? secret[secretKeyRef.key] : undefined
  }
  const env: Record<string, string> = {}
  const expand = (text: string): string => text.replace(/\$\((\w+)\)/g, (whole, name) => env[name] ?? whole)
  for (const { name, value, valueFrom } of container.env) env[name] = expand(value ?? referencedValue(valueFrom) ?? '')
  return env
}

/** Resolves the options as `createNode` does, and throws if `createNode` would reject them. */
function optionsOf(env: Variables) {
  return resolveOptions({}, { env, hostname: 'pod', random: () => 0.5 })
}

function longestShutdownMs(env: Variables, hasWebServer: boolean): number {
  const drainMs = Number(env['DRAIN_MS'])
  return (hasWebServer ? DELAY_MS + 2 * drainMs : drainMs) + LEAVE_TIMEOUT_MS + STOP_HOOK_MS
}

function portsOf(ports: readonly Yaml[]): string[] {
  return ports.map(({ port, containerPort, protocol }) => `${port ?? containerPort}/${protocol}`)
}

function selects(selector: Variables, labels: Variables): boolean {
  return Object.entries(selector).every(([name, value]) => labels[name] === value)
}

/** Returns the ports of a pod that the network policies open to a client pod. */
function openPorts(pod: Variables, client: Variables): string[] {
  const rules = parse('kubernetes/network-policy.yaml')
    .filter(({ spec }) => selects(spec.podSelector.matchLabels, pod))
    .flatMap(({ spec }) => spec.ingress)
    .filter(({ from }) => from?.some(({ podSelector }: Yaml) => selects(podSelector.matchLabels, client)) ?? true)
  return rules.flatMap(({ ports }) => portsOf(ports)).sort()
}

describe('the headless service', () => {
  const [service] = parse('kubernetes/service.yaml')

  it('resolves to the pods themselves, before they are ready', () => {
    expect(service.kind).toBe('Service')
    expect(service.spec.clusterIP).toBe('None')
    expect(service.spec.publishNotReadyAddresses).toBe(true)
  })

  it('exposes the gossip port for UDP and TCP, and the RPC port', () => {
    expect(portsOf(service.spec.ports)).toEqual(NODE_PORTS)
  })
})

describe.each(['deployment', 'statefulset', 'gateway'])('the workload in %s.yaml', (file) => {
  const [workload, budget, ownService] = parse(`kubernetes/${file}.yaml`)
  const [seedService] = parse('kubernetes/service.yaml')
  const pod = workload.spec.template
  const { labels } = pod.metadata
  const [container] = pod.spec.containers
  const env = environment(container)
  const isGateway = file === 'gateway'

  it('has pods that its Service and its disruption budget select', () => {
    expect(labels).toMatchObject((isGateway ? ownService : seedService).spec.selector)
    if (file === 'statefulset') expect(workload.spec.serviceName).toBe(seedService.metadata.name)
    else expect(budget.spec.selector.matchLabels).toEqual(workload.spec.selector.matchLabels)
  })

  it('sets valid options, with secrets from a required Secret and the headless service as the seed', () => {
    expect(optionsOf(env)).toMatchObject({
      cluster: 'shop',
      name: 'pod-0',
      advertise: '10.1.2.3',
      ...SECURE_OPTIONS,
      seeds: [`dns://${seedService.metadata.name}:${GOSSIP_PORT}`],
    })
  })

  it('sets the size of the young generation beside a memory limit of at most 512 MiB', () => {
    expect(env['NODE_OPTIONS']).toBe('--max-semi-space-size=8')
    expect(Number(container.resources.limits.memory.replace('Mi', ''))).toBeLessThanOrEqual(512)
  })

  it('forms a separate cluster in another namespace', () => {
    expect(optionsOf(environment(container, 'staging')).cluster).toBe('staging')
  })

  it('keeps an isolated pod unready until after the rollout is reported as stuck', () => {
    expect(optionsOf(env).readyAloneAfter).toBeGreaterThan((workload.spec.progressDeadlineSeconds ?? 600) * 1_000)
  })

  it('declares the ports that it binds', () => {
    const { bind, rpcBind, healthBind } = optionsOf(env)
    const portNamed = (name: string): number => container.ports.find((each: Yaml) => each.name === name).containerPort
    expect(portsOf(container.ports)).toEqual(expect.arrayContaining(NODE_PORTS))
    expect([bind, rpcBind.port, healthBind?.port]).toEqual([`0.0.0.0:${GOSSIP_PORT}`, CALLS_PORT, portNamed('health')])
    if (isGateway) expect(portNamed(ownService.spec.ports[0].targetPort)).toBe(Number(env['PORT']))
  })

  it('is open to the pods of the cluster on all its ports, and to other pods only for HTTP', () => {
    expect(openPorts(labels, labels)).toEqual(portsOf(container.ports).sort())
    for (const app of ['greeter', 'gateway'])
      expect(openPorts(labels, { ...labels, app })).toEqual(expect.arrayContaining(NODE_PORTS))
    expect(openPorts(labels, { app: 'ingress' })).toEqual(isGateway ? ['3000/TCP', '8080/TCP'] : ['8080/TCP'])
  })

  it('has probes for /ready and /live', () => {
    expect(container.readinessProbe.httpGet).toEqual({ path: '/ready', port: 'health' })
    expect(container.livenessProbe.httpGet).toEqual({ path: '/live', port: 'health' })
  })

  it('has a grace period that is longer than the slowest shutdown', () => {
    const graceMs = pod.spec.terminationGracePeriodSeconds * 1_000
    expect(graceMs).toBeGreaterThan(longestShutdownMs(env, isGateway) + MARGIN_MS)
  })

  it('stores the snapshot, if there is one, on a volume of the pod', () => {
    const [mount] = container.volumeMounts ?? []
    const { snapshot } = optionsOf(env)
    expect(snapshot !== undefined).toBe(file === 'statefulset')
    if (mount === undefined) return
    expect(snapshot).toMatch(new RegExp(`^${mount.mountPath}/`))
    expect(workload.spec.volumeClaimTemplates[0].metadata.name).toBe(mount.name)
  })
})

describe('the compose file', () => {
  const [{ services }] = parse('compose.yaml')

  it.each(['greeter', 'gateway'])('gives the %s valid options, and requires both secrets', (name) => {
    const { environment: env } = services[name]
    for (const secret of Object.keys(SECRETS)) expect(env[secret]).toMatch(new RegExp(`^\\$\\{${secret}:\\?`))
    expect(optionsOf({ ...env, ...SECRETS })).toMatchObject({
      cluster: 'shop',
      seeds: [`dns://greeter:${GOSSIP_PORT}`],
      rpcBind: { port: CALLS_PORT },
      healthBind: { port: 8080 },
    })
  })

  it('publishes only the HTTP port of the gateway', () => {
    expect(services.greeter.expose).toEqual(NODE_PORTS.map((port) => port.toLowerCase()))
    expect([services.greeter.ports, services.gateway.ports]).toEqual([undefined, ['127.0.0.1:3000:3000']])
  })

  it.each(['greeter', 'gateway'])('gives the %s time for the slowest shutdown, and a health check', (name) => {
    const { environment: env, stop_grace_period: grace, healthcheck } = services[name]
    expect(Number.parseInt(grace, 10) * 1_000).toBeGreaterThan(longestShutdownMs(env, name === 'gateway') + MARGIN_MS)
    expect(healthcheck.test.join(' ')).toContain(':8080/ready')
  })

  it('runs the program without a shell in between, so that signals reach it', () => {
    const dockerfile = readFileSync(`${DEPLOY_FOLDER}Dockerfile`, 'utf8')
    expect(dockerfile).toMatch(/^CMD \["node", "server\.js"\]$/m)
  })

  // `config` only reads the file, so it needs no Docker engine. Compose 1 lacks `config --format`.
  const [compose, ...prefix] =
    [['docker', 'compose'], ['docker-compose']].find(([command = '', ...args]) => {
      const { status, stdout } = spawnSync(command, [...args, 'version', '--short'], { encoding: 'utf8' })
      return status === 0 && !stdout.startsWith('1.')
    }) ?? []
  it.skipIf(compose === undefined)('is accepted by Docker Compose, but only with the secrets', () => {
    const args = [
      ...prefix,
      '--env-file',
      temporaryFile(''),
      '-f',
      `${DEPLOY_FOLDER}compose.yaml`,
      'config',
      '--format',
      'json',
    ]
    const config = (secrets: Variables) =>
      spawnSync(compose ?? '', args, { env: { ...process.env, ...secrets }, encoding: 'utf8' })
    expect(optionsOf(JSON.parse(config(SECRETS).stdout).services.gateway.environment)).toMatchObject(SECURE_OPTIONS)
    expect(config({ ...SECRETS, SHOAL_KEYS: '' }).stderr).toContain('generate a key')
  })
})

describe('the deployment recipes', () => {
  const guide = readFileSync(`${DEPLOY_FOLDER}../../docs/guide/deployment.md`, 'utf8')
  const readme = readFileSync(`${DEPLOY_FOLDER}README.md`, 'utf8')
  const block = (language: string): string => `${guide}${readme}`.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? ''
  const assignments = (text: string): Variables =>
    Object.fromEntries(
      [...text.matchAll(/(SHOAL_\w+) ?[=:] ?["']?([^\s"']+)/g)].map(([, name, value]) => [name, value]),
    )

  it.skipIf(spawnSync('systemd-analyze', ['--version']).status !== 0)('have a unit that systemd accepts', () => {
    const file = temporaryFile(block('ini').replaceAll('/usr/bin/node', process.execPath), 'shop.service')
    const { stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', file], { encoding: 'utf8' })
    expect(block('ini')).toContain('[Service]')
    expect(stderr.split('\n').filter((line) => line.includes('shop.service'))).toEqual([])
  })

  it.each([
    ['systemd', 'ini', { seeds: ['10.0.0.5:7946', '10.0.0.6:7946'], rpcBind: { port: CALLS_PORT } }],
    ['PM2', 'js', { seeds: ['127.0.0.1:7946-7961'], bind: '127.0.0.1:7946-7961' }],
    ['Fly.io', 'toml', { seeds: ['dns://greeter.internal:7946'], rpcBind: { host: 'fly-local-6pn' } }],
  ])('set valid options for %s', (_, language, expected) => {
    expect(optionsOf(assignments(block(language)))).toMatchObject({ cluster: 'shop', ...expected })
  })

  it('set valid options and both secrets in the task definition for ECS', () => {
    const [container] = JSON.parse(block('json')).containerDefinitions
    const env = Object.fromEntries(container.environment.map(({ name, value }: Yaml) => [name, value]))
    expect(optionsOf(env)).toMatchObject({ cluster: 'shop', rpcBind: { port: CALLS_PORT }, healthBind: { port: 8080 } })
    expect(container.secrets.map(({ name }: Yaml) => name)).toEqual(Object.keys(SECRETS))
  })

  it('give the container on ECS a memory limit that suits its young generation', () => {
    expect(JSON.parse(block('json')).containerDefinitions[0].memory).toBeLessThanOrEqual(512)
  })

  it.each([
    'Dockerfile',
    'compose.yaml',
    '../../docs/guide/before-production.md',
    '../../docs/guide/kubernetes.md',
    '../../docs/guide/cluster-sizing.md',
  ])('do not set the size of the young generation without a memory limit in %s', (file) => {
    const lines = readFileSync(`${DEPLOY_FOLDER}${file}`, 'utf8').split('\n')
    expect(lines.filter((line) => line.includes('semi-space') && !line.includes('at most 512 MiB'))).toEqual([])
  })

  it.each(['Amazon ECS', 'Fly.io'])('say that the recipe for %s is untested', (name) => {
    expect(readme).toContain(`\n## ${name}\n\n**This recipe is untested.**`)
  })
})

describe('the Kubernetes guide', () => {
  const guide = readFileSync(`${DEPLOY_FOLDER}../../docs/guide/kubernetes.md`, 'utf8')
  const matches = (pattern: RegExp): string[] => [...guide.matchAll(pattern)].map(([, text = '']) => text)
  const applied = matches(/-f k8s\/(\S+)/g).flatMap((file) => parse(`kubernetes/${file}`))
  const named = (kind: string): Yaml => applied.find((manifest) => manifest.kind === kind)

  it('applies the manifests that its commands refer to', () => {
    expect(new Set(matches(/kubectl -n (\S+)/g))).toEqual(new Set([named('Namespace').metadata.name]))
    expect(new Set(matches(/ deployment\/(\S+)/g))).toEqual(new Set([named('Deployment').metadata.name]))
    expect([named('Service'), named('NetworkPolicy')]).not.toContain(undefined)
  })

  it('creates the Secret that the Deployment reads', () => {
    const [{ env }] = named('Deployment').spec.template.spec.containers
    const [name] = matches(/create secret generic (\S+)/g)
    expect(env.flatMap(({ valueFrom }: Yaml) => valueFrom?.secretKeyRef ?? [])).toEqual(
      matches(/--from-literal=([\w-]+)=/g).map((key) => ({ name, key })),
    )
  })
})
