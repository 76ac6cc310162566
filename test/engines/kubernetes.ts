/** Starts a Kubernetes cluster whose only node is the guest. The control plane runs on the host, where it is faster. */
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { API_IP, daemon, eventually, GUEST_IP, guest, host } from './guest.ts'

const POD_RANGE = '10.244.0.0/28'
const POD_NETWORK = {
  cniVersion: '0.4.0',
  name: 'pods',
  plugins: [{ type: 'bridge', isDefaultGateway: true, ipam: { type: 'host-local', subnet: POD_RANGE } }],
}
const KUBELET = {
  apiVersion: 'kubelet.config.k8s.io/v1beta1',
  kind: 'KubeletConfiguration',
  clusterDNS: [GUEST_IP],
  clusterDomain: 'cluster.local',
  authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
  authorization: { mode: 'AlwaysAllow' },
  localStorageCapacityIsolation: false,
}
/** As with kubeadm's settings, DNS answers can be 30 s old. */
const COREFILE = `.:53 {
  kubernetes cluster.local {
    kubeconfig /share/kubeconfig guest
    ttl 30
  }
  bind ${GUEST_IP}
  cache 30
}`

/** Runs `kubectl` in the namespace of the manifests. */
export function kubectl(args: string): Promise<string> {
  return host(`kubectl --kubeconfig share/kubeconfig --cache-dir kubectl-cache --namespace shop ${args}`)
}

/** There is no kube-proxy, because the guide's only Service is headless. */
export async function startKubernetes(): Promise<void> {
  const token = randomUUID()
  writeFileSync('tokens.csv', `${token},admin,admin,system:masters`)
  await kubectl(`config set-cluster guest --server https://${API_IP}:6443 --certificate-authority share/api.crt`)
  await kubectl(`config set-credentials admin --token ${token}`)
  await kubectl('config set-context guest --cluster guest --user admin')
  await kubectl('config use-context guest')
  await host('openssl genrsa -out accounts.key 2048')
  daemon('etcd', '--unsafe-no-fsync')
  daemon(
    'kube-apiserver',
    `--etcd-servers http://127.0.0.1:2379 --bind-address ${API_IP} --advertise-address ${API_IP}
    --tls-cert-file share/api.crt --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
    --service-account-issuer https://api --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP`,
  )
  await eventually(() => kubectl('get --raw /readyz'))
  const common = '--kubeconfig share/kubeconfig --leader-elect=false --secure-port 0'
  // The kubelet's heartbeats follow the guest's slow clock.
  daemon('kube-controller-manager', `${common} --node-monitor-grace-period 1h --flex-volume-plugin-dir plugins`)
  daemon('kube-scheduler', common)
  await guest(`iptables -P FORWARD ACCEPT
    echo '${JSON.stringify(POD_NETWORK)}' >/etc/cni/net.d/pods.conflist
    echo '${JSON.stringify(KUBELET)}' >/etc/kubelet.json
    echo '${COREFILE}' >/etc/Corefile
    systemd-run -u coredns coredns -conf /etc/Corefile
    systemd-run -u kubelet kubelet --config /etc/kubelet.json --kubeconfig /share/kubeconfig \
      --node-ip ${GUEST_IP} --housekeeping-interval 60s`)
}
