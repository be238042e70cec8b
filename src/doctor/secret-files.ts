import { realpath, stat } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { isOnReadOnlyMount } from '../base/files/mounts.ts'
import { readTextFile } from '../base/files/text-file.ts'
import { findMirrorConfigFile } from '../config/config-file.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const OTHERS = 0o007
const FILE_PLACEHOLDER = /(?<!\$)\$\{file:([^}]+)\}/g
/** A secret in the file itself, without a placeholder. */
const INLINE_SECRET = /^\s*(?:["']?(?:token|basic|key|linkKey|clientSecret)["']?)\s*:[\s"'[-]*(?!\$\{)[^\s"'#[-]/m
/** The kubelet keeps the files of a Secret or ConfigMap in a directory such as `..2026_01_31_12_00_00.123`. */
const KUBELET_DIRECTORY = /\/\.\.[^/]+\//
/** Where the Helm chart mounts `tls.secretName`. */
const CHART_TLS_DIRECTORY = '/etc/terramirror-tls'

/** Whether other users of the machine can read files with secrets. */
export async function diagnoseSecretFilePermissions(
  { config, env }: DoctorContext,
  file: string | undefined,
  cwd: string,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('secret files')
  const source = resolve(cwd, file ?? findMirrorConfigFile(cwd))
  const text = await readTextFile(source).catch(() => '')
  const directory = dirname(source)
  const { tls } = config.listen
  const named = [...text.matchAll(FILE_PLACEHOLDER)].map(([, path = '']) => resolve(directory, path))
  const keysAndTokens = [
    typeof tls === 'object' && 'keyFile' in tls ? tls.keyFile : undefined,
    config.parent?.tokenFile,
    ...(config.auth?.identities ?? []).map(({ tokenFile }) => tokenFile),
    ...Object.values(config.hosts).map(({ sshKeyFile }) => sshKeyFile),
    ...Object.values(config.origins).map(({ signingKeyFile }) => signingKeyFile),
  ].filter((path) => path !== undefined)
  const files = new Set([...named, ...keysAndTokens, ...(INLINE_SECRET.test(text) ? [source] : [])])
  const findings: DoctorFinding[] = []
  for (const path of files) {
    const stats = await stat(path).catch(() => undefined)
    if (stats === undefined || (stats.mode & OTHERS) === 0) continue
    const mode = `0${(stats.mode & 0o777).toString(8)}`
    const text = `${path} contains a secret, and every user of this machine can read it (mode ${mode})`
    findings.push(report.warning(text, await explainHowToRestrict(path, source)))
  }
  if (env.TERRAMIRROR_ADMIN_TOKEN !== undefined && env.TERRAMIRROR_ADMIN_TOKEN.length < 16) {
    const text = 'TERRAMIRROR_ADMIN_TOKEN is short enough to guess'
    findings.push(report.warning(text, 'Use at least 32 random characters, or let the mirror create a token.'))
  }
  return findings.length > 0 ? findings : [report.ok(describe(files.size))]
}

async function explainHowToRestrict(path: string, configFile: string): Promise<string> {
  const setVolumeMode = 'set defaultMode: 0440 on its volume, and give the pod an fsGroup'
  const isFromKubelet = KUBELET_DIRECTORY.test(await realpath(path).catch(() => path))
  if (isFromKubelet) {
    const reach = 'Only containers that mount this volume can read it.'
    if (path === configFile) return `${reach} Move the secret to a Secret, and refer to it with \${env:NAME}.`
    if (dirname(path) !== CHART_TLS_DIRECTORY) return `${reach} To restrict it further, ${setVolumeMode}.`
    return `${reach} To restrict it further, replace tls.secretName with config.listen.tls, extraVolumeMounts, and an entry of extraVolumes that has defaultMode: 0440.`
  }
  if (await isOnReadOnlyMount(path).catch(() => false)) {
    return `It is mounted read-only, so give its source mode 0640, with the mirror's user as its owner or group. On Kubernetes, ${setVolumeMode}.`
  }
  return `chmod 0640 ${path}, with the mirror's user as its owner or group.`
}

function describe(count: number): string {
  if (count === 0) return 'the configuration references none'
  return `${count} referenced, and other users cannot read ${count === 1 ? 'it' : 'them'}`
}
