import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { rootCertificates } from 'node:tls'
import { findPrograms } from '../clients.ts'
import { hasPrograms, prefers, runsAsRoot } from '../prerequisites.ts'
import { BASE_ENV, PROGRAM_ENTRY_POINT, shellQuote } from '../programs.ts'

/**
 * Stands in for a container runtime. A pod and its neighbor are two network namespaces, linked only to each other. The
 * neighbor is the pod's router and name server, and relays connections to the parent.
 */
export const POD_IP = '10.58.0.2'
export const NEIGHBOR_IP = '10.58.0.1'
export const PARENT_MIRROR_HOST = 'mirror.example.com'
export const PARENT_MIRROR_PORT = 8443
export const IMAGE_UID = 65532

const ISOLATED_NETWORK_MODULE = new URL('../fixtures/isolated-network.ts', import.meta.url)

/** A command that forwards an address and a port to a Unix socket. It prints a line when it is ready. */
const RELAY = [
  process.execPath,
  '--input-type=module',
  '-e',
  `import { forwardConnections } from ${JSON.stringify(ISOLATED_NETWORK_MODULE)}
  await forwardConnections({ host: process.argv[1], port: Number(process.argv[2]) }, { path: process.argv[3] })
  console.log()`,
]

const NETWORK = `
ip link set lo up
ip link add name eth0 type veth peer name eth0 netns "$NEIGHBOR_PID"
nsenter -n -t "$NEIGHBOR_PID" sh -ec 'ip address add ${NEIGHBOR_IP}/24 dev eth0; ip link set eth0 up'
ip address add ${POD_IP}/24 dev eth0
ip link set eth0 up
ip route add default via ${NEIGHBOR_IP}
[ ! -e /proc/net/if_inet6 ] || ip -6 route add default dev eth0
nft -f - <<END
table inet pod {
  counter parent {}
  counter other {}
  chain output {
    type filter hook output priority 0
    oifname lo accept
    tcp sport { 8443, 8444 } accept
    meta skuid ${IMAGE_UID} ip daddr ${NEIGHBOR_IP} tcp dport ${PARENT_MIRROR_PORT} counter name parent accept
    meta skuid ${IMAGE_UID} counter name other
    meta skuid != 0 reject
  }
}
END`

/** What the Dockerfile provides, on top of this machine's programs. */
const IMAGE_FILES = {
  'opt/bin/terramirror': '#!/bin/sh\nexec node /app/dist/terramirror.js "$@"\n',
  'etc/passwd': `terramirror:x:${IMAGE_UID}:0::/data:/usr/sbin/nologin\n`,
  'etc/resolv.conf': `nameserver ${NEIGHBOR_IP}\n`,
  'etc/gitconfig': '[user]\nname = From the image\n',
  'etc/ssl/certs/ca-certificates.crt': `${rootCertificates[0]}\n`,
}

/** What all containers of a pod share. */
export interface PodNetworkSettings {
  readonly hostAliases: readonly { ip: string; hostnames: readonly string[] }[]
  /** Only `net.*`, which applies to one network namespace. */
  readonly sysctls: Readonly<Record<string, string>>
}

export interface SimulatedContainer {
  /** `UID:GID` */
  readonly user: string
  readonly env: Readonly<Record<string, string>>
  readonly mounts: readonly { source: string; target: string; readOnly?: boolean }[]
  readonly cwd: string
}

export function canSimulatePods(): boolean {
  const probe = () => spawnSync('unshare', ['-nm', 'sh', '-ec', 'ip link add type veth; nft add table inet pod'])
  return runsAsRoot() && hasPrograms('ip', 'nft', 'nsenter') && prefers('network namespaces', probe().status === 0)
}

/** `parentSocket` leads to the parent. Disposing of `opened` stops every process. */
export async function startSimulatedPod(
  root: string,
  parentSocket: string,
  { hostAliases, sysctls }: PodNetworkSettings,
  opened: AsyncDisposableStack,
) {
  const start = (command: string, ...args: string[]) => {
    const child = spawn(command, args, { env: BASE_ENV })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
    const ended = once(child, 'close').then(([code]) => ({ code, output }))
    opened.defer(async () => void (child.kill('SIGKILL') && (await ended)))
    return { child, ended }
  }
  const openNetwork = async (...command: string[]) => {
    const { child } = start('unshare', '-n', ...command)
    await once(child.stdout, 'data')
    return String(child.pid)
  }
  const neighbor = await openNetwork(...RELAY, '0.0.0.0', String(PARENT_MIRROR_PORT), parentSocket)
  const pod = await openNetwork('sh', '-c', 'echo; exec cat')
  const administer = (script: string) =>
    execFileSync('nsenter', ['-n', '-t', pod, 'sh', '-ec', script], { env: { ...BASE_ENV, NEIGHBOR_PID: neighbor } })
  administer(NETWORK)
  for (const [name, value] of Object.entries(sysctls))
    administer(`echo ${shellQuote(value)} > /proc/sys/net/${name.replace(/^net\./, '').replaceAll('.', '/')}`)
  const aliases = hostAliases.map(({ ip, hostnames }) => `${ip} ${hostnames.join(' ')}\n`).join('')
  const hosts = `127.0.0.1 localhost\n${NEIGHBOR_IP} ${PARENT_MIRROR_HOST}\n${aliases}`
  writeFiles(root, { ...IMAGE_FILES, 'etc/hosts': hosts }, 0o755)
  return {
    /** Runs a script in a container, which can write only to its volumes. */
    run: (container: SimulatedContainer, script: string) =>
      start('nsenter', '-n', '-t', pod, 'unshare', '-m', 'sh', '-ec', formatContainerScript(root, container, script)),
    /** Gives the runner one more server, at port 443 of a loopback address. */
    forward: (address: string, socket: string) =>
      once(start('nsenter', '-n', '-t', pod, ...RELAY, address, '443', socket).child.stdout, 'data'),
    runInNeighbor: (...command: string[]) => start('nsenter', '-n', '-t', neighbor, ...command).ended,
    /** How many packets the sidecar has tried to send out of the pod. */
    packets: (to: 'parent' | 'other') =>
      Number(/packets (\d+)/.exec(String(administer(`nft list counter inet pod ${to}`)))?.[1]),
  }
}

export function writeFiles(directory: string, files: Readonly<Record<string, string | Buffer>>, mode = 0o644): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), content, { mode })
  }
}

/** Every mount ends with the process, because it is in a private namespace. */
function formatContainerScript(root: string, { user, env, mounts, cwd }: SimulatedContainer, script: string): string {
  const tools = ['terraform', 'tofu', 'terragrunt', 'trivy'].map((name) => [name, findPrograms(name)[0]])
  const programs = [['node', process.execPath], ...tools.filter(([, path]) => path !== undefined)]
  const variables = Object.entries({ PATH: '/opt/bin:/usr/bin:/bin', ...env }).map((pair) => shellQuote(pair.join('=')))
  const bind = (source: string, target: string, mode: string) =>
    `mount --bind -o ${mode} ${shellQuote(source)} .${target}`
  return [
    `cd ${shellQuote(root)}`,
    `mkdir -p app node_modules dev proc tmp ${mounts.map(({ target }) => `.${target}`).join(' ')}`,
    'for each in /usr /bin /lib*; do mkdir -p .$each; mount --bind -o ro $each .$each; done',
    'for each in null urandom; do : >> dev/$each; mount --bind /dev/$each dev/$each; done',
    'mount --rbind /proc proc',
    bind(dirname(dirname(PROGRAM_ENTRY_POINT)), '/app', 'ro'),
    bind(join(import.meta.dirname, '../../node_modules'), '/node_modules', 'ro'),
    ...programs.map(([name, path = '']) => `: >> opt/bin/${name}; ${bind(path, `/opt/bin/${name}`, 'ro')}`),
    ...mounts.map(({ source, target, readOnly }) => bind(source, target, readOnly ? 'ro' : 'rw')),
    `exec chroot --userspec=${user} --groups= . env -i -C ${cwd} ${variables.join(' ')} sh -ec ${shellQuote(script)}`,
  ].join('\n')
}
