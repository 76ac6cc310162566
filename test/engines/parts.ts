/** The parts of the check. Each part follows a guide, and asserts what the guide promises. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { eventually, guest } from './guest.ts'
import { kubectl, startKubernetes } from './kubernetes.ts'
import type { LoadReport } from './load.ts'

interface Part {
  /** Returns a summary, or throws. */
  readonly check: () => Promise<string>
  /** A guest script that saves the part's logs and stops its processes, even after a failure. */
  readonly cleanUp: string
}

const IMAGE = 'registry.example/greeter:1.0.0'
/** After a graceful shutdown, `closeOnSignal` exits with 128 plus the signal's number. SIGKILL would give 137. */
const SIGTERM_EXIT_CODE = '143'
const KEY = randomBytes(32).toString('base64')
const TOKEN = randomBytes(32).toString('hex')
const SECRETS = `SHOAL_KEYS=${KEY} SHOAL_OPERATOR_TOKENS=${TOKEN}`
const COMPOSE = `${SECRETS} docker compose -f /srv/repository/examples/deploy/compose.yaml`

export const PARTS: ReadonlyMap<string, Part> = new Map([
  ['image', { check: checkImage, cleanUp: 'docker logs greeter &>/share/image.log; docker rm -f greeter' }],
  ['systemd', { check: checkSystemd, cleanUp: 'systemctl stop load shop peer' }],
  [
    'compose',
    {
      check: checkCompose,
      cleanUp: `(${COMPOSE} logs; docker inspect $(docker ps -q)) >/share/compose.log; ${COMPOSE} kill`,
    },
  ],
  // This part is last, because its control plane runs until the check exits.
  [
    'kubernetes',
    {
      check: checkKubernetes,
      cleanUp: `cp -r /var/log/pods /share; systemctl kill -s KILL kubelet coredns
        echo 1 >/sys/fs/cgroup/kubepods/cgroup.kill`,
    },
  ],
])

const buildOnce = (image: string, folder: string): Promise<string> =>
  guest(`docker image inspect ${image} &>/dev/null || docker build -t ${image} /srv/${folder}`)

async function buildGuideImage(): Promise<void> {
  await buildOnce('node:26-slim', 'base-image')
  await buildOnce(IMAGE, 'shop')
}

/** Returns a report of the load for a period that began after this call, and in which `count` servers answered. */
async function answersFrom(count: number, lastLine: () => Promise<string>): Promise<LoadReport> {
  const read = async (): Promise<LoadReport> => JSON.parse(await lastLine())
  const { sequence } = await eventually(read)
  return eventually(async () => {
    const report = await read()
    assert(report.oldestPending > sequence + 1, 'a call hangs, or the load has stopped reporting')
    assert.equal(report.servers.length, count, `expected answers from ${count} servers, got [${report.servers}]`)
    return report
  })
}

/** A crash may fail only the few calls that were already sent to the process. */
function assertSurvivedCrash({ failures }: LoadReport): void {
  const wereInFlight = failures.length <= 5 && failures.every(({ executed }) => executed === 'maybe')
  assert(wereInFlight, `calls failed after SIGKILL: ${JSON.stringify(failures)}`)
}

async function checkImage(): Promise<string> {
  await buildGuideImage()
  await guest(`${SECRETS} docker run -d --name greeter -e SHOAL_KEYS -e SHOAL_OPERATOR_TOKENS -e SHOAL_CLUSTER=shop \
    -e SHOAL_BIND=0.0.0.0:7946 -e SHOAL_HEALTH_BIND=0.0.0.0:8080 -p 127.0.0.1:8080:8080 ${IMAGE}`)
  await eventually(() => guest('curl -fsS 127.0.0.1:8080/ready'))
  assert.match(await guest('docker top greeter -o uid,pid'), /^\s*1000\s/m)
  assert.equal(await guest('docker stop -t 45 greeter >/dev/null; docker wait greeter'), SIGTERM_EXIT_CODE)
  const records = (await guest('docker logs greeter')).split('\n')
  const events = records.map((line) => JSON.parse(line).event)
  assert.deepEqual(events, ['member.join', 'service.up', 'service.down', 'member.leave'])
  return `built, became ready as user 1000, logged ${records.length} JSON records, and left the cluster on SIGTERM`
}

async function checkSystemd(): Promise<string> {
  // The unit names two hosts as seeds. The second host is a network namespace, which runs a copy of the unit.
  // The server is that of the Kubernetes guide, so it also needs a health port.
  await guest(`ip netns add peer; ip link add to-peer up type veth peer eth0 netns peer
    ip addr add 10.0.0.5/24 dev to-peer; ip -n peer addr add 10.0.0.6/24 dev eth0
    ip -n peer link set lo up; ip -n peer link set eth0 up; ip -n peer route add default via 10.0.0.5
    mkdir /etc/shop; printf '%s\\n' ${SECRETS} SHOAL_HEALTH_BIND=127.0.0.1:0 >/etc/shop/secrets.env
    chmod 600 /etc/shop/secrets.env
    cd /etc/systemd/system; cp /srv/shop/shop.service .; cp shop.service peer.service
    printf '[Service]\\nNetworkNamespacePath=/run/netns/peer\\n' >>peer.service
    systemctl enable --now shop peer
    systemd-run -u load -p EnvironmentFile=/etc/shop/secrets.env -p StandardOutput=file:/run/load.log -p StandardError=journal \
      -E SHOAL_CLUSTER=shop -E SHOAL_BIND=10.0.0.5:0 -E SHOAL_SEEDS=10.0.0.5:7946,10.0.0.6:7946 node /srv/shop/load.ts`)
  const load = (): Promise<LoadReport> => answersFrom(2, () => guest('tail -n 1 /run/load.log'))
  await load()

  await guest('systemctl restart shop')
  const restarted = await load()
  assert.deepEqual(restarted.failures, [])
  assert.equal(restarted.left.length, 1, 'the restarted node did not leave gracefully')
  // The unit ignores a failure of ExecStop, so only the journal shows that the command worked.
  assert.match(await guest('journalctl -u shop -o cat'), /drained until.*Deactivated successfully/s)

  await guest('systemctl kill -s KILL shop')
  const killed = await load()
  assertSurvivedCrash(killed)
  assert.equal(await guest('systemctl show shop -P NRestarts'), '1')
  return `${killed.answered} calls answered, none failed in a restart, ${killed.failures.length} failed after SIGKILL`
}

/** Follows steps 3 to 5 of the guide. The load is a further workload, with a copy of `deployment.yaml`. */
async function deployPods(): Promise<void> {
  await buildGuideImage()
  await guest(`docker save ${IMAGE} | ctr -n k8s.io images import -`)
  await startKubernetes()
  const greeter = readFileSync('share/k8s/deployment.yaml', 'utf8').replace(/image: .*/, `image: ${IMAGE}`)
  const load = greeter
    .replace(/(name|app): greeter$/gm, '$1: load')
    .replace('replicas: 3', 'replicas: 1')
    .replace(/^( +)image: .*/m, '$&\n$1command: [node, load.ts]')
  writeFileSync('workloads.yaml', `${greeter}---\n${load}`)
  await kubectl('apply -f share/k8s/namespace.yaml')
  await kubectl(`create secret generic shoal --from-literal=keys=${KEY} --from-literal=operator-tokens=${TOKEN}`)
  await kubectl('apply -f share/k8s/network-policy.yaml -f share/k8s/service.yaml -f workloads.yaml')
}

/** Returns the names of the pods once the rollout is complete and the old pods are gone. */
function rolledOutPods(): Promise<string[]> {
  return eventually(async () => {
    await kubectl('rollout status deployment/greeter')
    const pods = (await kubectl(`get pods -l app=greeter -o 'jsonpath={.items[*].metadata.name}'`)).split(' ')
    assert.equal(pods.length, 3, `expected three pods, got ${pods}`)
    return pods.sort()
  })
}

async function checkKubernetes(): Promise<string> {
  await deployPods()
  const load = (): Promise<LoadReport> => answersFrom(3, () => kubectl('logs deployment/load --tail 1'))
  const oldPods = await rolledOutPods()
  assert.deepEqual((await load()).servers.sort(), oldPods)

  await kubectl('rollout restart deployment/greeter')
  const newPods = await rolledOutPods()
  const rolled = await load()
  assert.deepEqual(rolled.failures, [])
  assert.deepEqual(rolled.servers.sort(), newPods)
  assert.deepEqual(rolled.left.sort(), oldPods)

  // Even a forced `kubectl delete` sends SIGTERM first, so kill the container through its runtime.
  const status = (field: string): Promise<string> =>
    kubectl(`get pod ${newPods[0]} -o 'jsonpath={.status.containerStatuses[0].${field}}'`)
  await guest(`ctr -n k8s.io tasks kill -s KILL ${(await status('containerID')).replace('containerd://', '')}`)
  await eventually(async () => assert.equal(await status('lastState.terminated.exitCode'), '137'))
  const killed = await load()
  assertSurvivedCrash(killed)
  assert.deepEqual(killed.left.sort(), oldPods, 'the load has restarted, and lost its counts')

  const shoal = (args: string): Promise<string> => kubectl(`exec deployment/greeter -- npx shoal ${args}`)
  const members = await shoal('members')
  for (const pod of newPods) assert.match(members, new RegExp(`${pod} +alive`))
  assert.match(await shoal(`call greeter.greet '"Ada"'`), /Hello Ada/)
  await shoal('doctor')
  return `${killed.answered} calls answered, none failed in a rollout, ${killed.failures.length} failed after SIGKILL`
}

async function checkCompose(): Promise<string> {
  await buildOnce('node:26-slim', 'base-image')
  // Debian 12 has no buildx. The classic builder reuses layers only if it builds one service after the other.
  await guest(`DOCKER_BUILDKIT=0 ${COMPOSE} build greeter`)
  await guest(`DOCKER_BUILDKIT=0 ${COMPOSE} up --build --detach`)
  await eventually(async () => assert.equal(await guest('docker ps -q -f health=healthy | wc -l'), '4'))
  const requests = `curl -fsS --fail-early -w '\\n' '127.0.0.1:3000/greet/Ada[01-30]'`
  const countServers = async (): Promise<number> => new Set((await guest(requests)).match(/this is .*/g)).size
  await eventually(async () => assert.equal(await countServers(), 3))

  const answers = await guest(`docker stop deploy-greeter-1 >/dev/null &
    while kill -0 $! 2>/dev/null; do ${requests}; done; wait $!`)
  assert.equal(await guest('docker wait deploy-greeter-1'), SIGTERM_EXIT_CODE)
  assert.equal(await countServers(), 2)
  return `four containers became healthy, and all ${answers.split('\n').length} HTTP requests succeeded while a server stopped`
}
