/** Starts the QEMU guest, and runs shell commands in the guest and on the host. All logs go to the current folder. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { appendFileSync, openSync } from 'node:fs'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

export const GUEST_IP = '10.0.2.15'
export const API_IP = '10.0.2.100'
/** The limit for each command and each wait. It only guards against hanging, and emulation is slow. */
const TIMEOUT_MS = 20 * 60_000
/** Frequent polling would take much of the guest's CPU time. */
const POLL_MS = 10_000

const log = (entry: string): void => appendFileSync('commands.log', `${new Date().toISOString()} ${entry.trim()}\n`)

/** Runs a script on the host, and returns its standard output. Throws if a command fails. */
export async function host(script: string): Promise<string> {
  log(`host$ ${script}`)
  const { stdout } = await promisify(execFile)('sh', ['-euc', script], { timeout: TIMEOUT_MS })
  log(stdout)
  return stdout.trim()
}

/** Runs a script in the guest, and returns all of its output. Throws if a command fails. */
export async function guest(script: string, timeoutMs: number = TIMEOUT_MS): Promise<string> {
  log(`guest$ ${script}`)
  const socket = connect({ host: GUEST_IP, port: 2222, signal: AbortSignal.timeout(timeoutMs) })
  socket.write(`(set -euo pipefail\n${script}\n) </dev/null 2>&1; echo "exit $?"; exit\n`)
  const output = await text(socket)
  log(output)
  assert(output.endsWith('exit 0\n'), `${script}\n${output}`)
  return output.replace(/exit 0\n$/, '').trim()
}

/** Starts a program on the host that runs until the check exits. */
export function daemon(program: string, args: string): void {
  const output = openSync(`${program}.log`, 'w')
  const command = `exec ${program} ${args.replaceAll('\n', ' ')}`
  const child = spawn('sh', ['-c', command], { stdio: ['ignore', output, output] })
  child.on('exit', (code) => assert.fail(`${program} exited with code ${code}; see ${program}.log`))
}

/** Repeats an attempt until it no longer throws. After the timeout, throws its last error. */
export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  const deadline = Date.now() + TIMEOUT_MS
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (Date.now() > deadline) throw error
      await sleep(POLL_MS)
    }
  }
}

/** Boots from the cached disk without changing it. The guest sees the folder `share` as `/share`. */
export async function bootGuest(cache: string): Promise<void> {
  // QEMU translates only a loopback source address into one that the guest can reply to.
  await host(`ip link set lo up; ip addr add ${API_IP} dev lo; ip addr add ${GUEST_IP} dev lo
    ip route replace local ${GUEST_IP} dev lo src 127.0.0.1 table local`)
  // The guest's clock falls behind, so it would refuse an API server certificate that was issued after the boot.
  await host(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out share/api.crt \
      -subj /CN=api -addext subjectAltName=IP:${API_IP}`)
  const shellAndKubelet = [2222, 10250].map((port) => `hostfwd=tcp:${GUEST_IP}:${port}-:${port}`).join(',')
  const apiServer = `guestfwd=tcp:${API_IP}:6443-cmd:socat - TCP:${API_IP}:6443`
  // With -icount, the guest's clock counts one nanosecond for each instruction. The guest sees one steady core however
  // slow the host is, so the probes of the manifests and the timeouts of shoal need no change.
  daemon(
    'qemu-system-x86_64',
    `-accel tcg -icount shift=0 -m 4G -cpu Westmere -display none -serial file:console.log
    -kernel '${cache}/kernel/vmlinuz' -initrd '${cache}/kernel/initrd'
    -append 'console=ttyS0 rw quiet mitigations=off nokaslr norandmaps init_on_alloc=0 apparmor=0 audit=0 tsc=reliable cryptomgr.notests'
    -drive 'file=${cache}/disk/disk.img,format=raw,if=virtio,snapshot=on'
    -virtfs local,path=share,mount_tag=share,security_model=none
    -nic 'user,model=virtio-net-pci,restrict=on,${shellAndKubelet},${apiServer}'`,
  )
  await eventually(() => guest('true', 10_000))
  await guest(`mount -t 9p -o trans=virtio,msize=512000 share /share; tar -xf /share/projects.tar -C /srv`)
  // conda-forge's Node.js looks for openssl.cnf where it was installed, and exits if it may not search that folder.
  await guest('chmod 755 /root')
}
