import { once } from 'node:events'
import { chmodSync, copyFileSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { parse, stringify } from 'yaml'
import { DEPLOY_DIRECTORY, type KubernetesResource } from './kubernetes.ts'
import {
  IMAGE_UID,
  PARENT_MIRROR_HOST,
  PARENT_MIRROR_PORT,
  type PodNetworkSettings,
  type SimulatedContainer,
  startSimulatedPod,
  writeFiles,
} from './simulated-pod.ts'

const RUNNER_IMAGE_USER = '1001:1001'
/** What OpenShift assigns if a manifest names no user. */
const OPENSHIFT_USER = '1000680000:0'

/** The containers that the manifests describe. */
export interface Deployment {
  readonly network: PodNetworkSettings
  readonly sidecar: Omit<SimulatedContainer, 'cwd'>
  readonly runner: Omit<SimulatedContainer, 'cwd'>
  readonly probe: readonly string[]
}

/** What the manifests expect to exist. */
export interface DeploymentSurroundings {
  readonly newPath: () => string
  readonly parentSocket: string
  readonly parentCaPem: string
  /** The export for a seed. */
  readonly exported: string
  readonly issueToken: (audience: string, serviceAccount: string) => string
}

export const readDeployFile = (file: string) => readFileSync(join(DEPLOY_DIRECTORY, file), 'utf8')

/** As an `emptyDir`, it belongs to root and is open to everyone. */
export function createVolume(directory: string, files: Record<string, string> = {}): string {
  mkdirSync(directory)
  chmodSync(directory, 0o777)
  writeFiles(directory, files)
  return directory
}

/** Stands in for Kubernetes and Compose: it runs their manifests in a simulated pod. */
export class SimulatedOrchestrator {
  readonly #around: DeploymentSurroundings

  constructor(surroundings: DeploymentSurroundings) {
    this.#around = surroundings
  }

  fromPod(spec: KubernetesResource, config: string): Deployment {
    const { newPath, issueToken, parentCaPem } = this.#around
    const volumes: Record<string, string> = {}
    for (const { name, configMap, projected, persistentVolumeClaim } of spec.volumes) {
      const files: Record<string, string> = configMap ? { 'config.yaml': config } : {}
      for (const { serviceAccountToken: token, configMap: ca } of projected?.sources ?? []) {
        if (token) files[token.path] = issueToken(token.audience, spec.serviceAccountName)
        else files[ca.items[0].path] = parentCaPem
      }
      volumes[name] = persistentVolumeClaim ? this.#addExport(newPath()) : createVolume(newPath(), files)
    }
    const toMap = (pairs: KubernetesResource[] = []) =>
      Object.fromEntries(pairs.map(({ name, value }) => [name, value]))
    const describeContainer = ({ env, volumeMounts, securityContext: ids }: KubernetesResource, user: string) => ({
      user: ids?.runAsUser === undefined ? user : `${ids.runAsUser}:${ids.runAsGroup ?? 0}`,
      env: toMap(env),
      mounts: volumeMounts.map(({ name, mountPath, readOnly }: KubernetesResource) => ({
        source: volumes[name],
        target: mountPath,
        readOnly,
      })),
    })
    const [sidecar] = spec.initContainers
    return {
      network: { hostAliases: spec.hostAliases ?? [], sysctls: toMap(spec.securityContext?.sysctls) },
      sidecar: describeContainer(sidecar, OPENSHIFT_USER),
      runner: describeContainer(spec.containers[0], RUNNER_IMAGE_USER),
      probe: sidecar.startupProbe.exec.command,
    }
  }

  /** `source` is the value of `SIDECAR`. `settings` are added to its `config.yaml`. */
  fromCompose(project: string, source: string, settings?: object): Deployment {
    const { newPath, issueToken, parentCaPem } = this.#around
    const { terramirror, runner } = parse(
      readDeployFile(`${project}/compose.yaml`).replace(/\$\{SIDECAR.*\}/, source),
    ).services
    expect(runner.network_mode).toBe('service:terramirror')
    const directory = createVolume(newPath(), {
      'config.yaml': readDeployFile(`${project}/${source}/config.yaml`) + (stringify(settings) ?? ''),
      'ca.pem': parentCaPem,
      token: issueToken(`https://${PARENT_MIRROR_HOST}:${PARENT_MIRROR_PORT}/`, 'terraform-runner'),
    })
    this.#addExport(join(directory, 'exports'))
    const volumes: Record<string, string> = { [`./${source}`]: directory }
    const describeService = ({ environment = {}, volumes: mounts, tmpfs = [] }: KubernetesResource) => ({
      env: environment,
      mounts: [...mounts, ...tmpfs.map((path: string) => `tmpfs:${path}`)].map((mount) => {
        const [name, target, mode] = mount.split(':')
        volumes[name] ??= createVolume(newPath())
        return { source: volumes[name], target, readOnly: mode === 'ro' }
      }),
    })
    // Docker gives a container that joins a network the hosts file of the network's owner.
    const hostAliases = (terramirror.extra_hosts ?? []).map((entry: string) => {
      const [name, ip] = entry.split(':')
      return { ip, hostnames: [name] }
    })
    return {
      network: { hostAliases, sysctls: terramirror.sysctls ?? {} },
      sidecar: { ...describeService(terramirror), user: `${IMAGE_UID}:0` },
      runner: { ...describeService(runner), user: RUNNER_IMAGE_USER },
      probe: terramirror.healthcheck.test.slice(1),
    }
  }

  /** Resolves when the runner would start. By default, each of its scripts starts in a new copy of `rootModule`. */
  async deploy(deployment: Deployment, rootModule: Record<string, string>, opened: AsyncDisposableStack) {
    const { newPath, parentSocket } = this.#around
    const { network, sidecar, runner, probe } = deployment
    const pod = await startSimulatedPod(newPath(), parentSocket, network, opened)
    const inSidecar = (script: string) => pod.run({ ...sidecar, cwd: '/etc/terramirror' }, script)
    const server = inSidecar('exec terramirror serve')
    await Promise.race([once(server.child.stdout, 'data'), server.ended])
    while ((await inSidecar(probe.join(' ')).ended).code !== 0) {
      if (server.child.exitCode !== null) throw new Error((await server.ended).output)
    }
    const inRunner = async (script: string, files = rootModule) => {
      const mounts = [...runner.mounts, { source: createVolume(newPath(), files), target: '/tmp' }]
      const env = { ...runner.env, HOME: '/tmp', CHECKPOINT_DISABLE: '1' }
      const { code, output } = await pod.run({ ...runner, env, mounts, cwd: '/tmp' }, script).ended
      expect(code, output).toBe(0)
      return output
    }
    return { ...pod, server, inSidecar, inRunner }
  }

  /** The copy keeps the mode that `export` gave the file. */
  #addExport(directory: string): string {
    mkdirSync(directory, { recursive: true })
    copyFileSync(this.#around.exported, join(directory, 'mirror.tar'))
    return directory
  }
}
