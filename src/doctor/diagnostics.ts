import { existsSync } from 'node:fs'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { fallbackIfFileMissing } from '../base/files/storage-error.ts'
import { silentLog } from '../base/log.ts'
import type { MirrorChoice } from '../client/commands/mirror-options.ts'
import { CommandError } from '../command-line/command-error.ts'
import { listDefaultMirrorConfigFiles } from '../config/config-file.ts'
import type { LoadConfigOptions } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { parseProviderAddressIfCanonical } from '../terraform/protocol/provider-address.ts'
import { createDoctorAuthChecks } from './access/auth-checks.ts'
import { findMirrorRoutesInCliConfig } from './access/client-credentials.ts'
import { readDoctorClientToken } from './access/client-token.ts'
import { diagnoseAdminListener } from './admin-listener.ts'
import { diagnoseResponsesAtBaseUrl, findClientFacingUrl } from './base-url.ts'
import { diagnoseConfiguredCertificate } from './certificate.ts'
import { type DoctorCheck, runDoctorChecks } from './check.ts'
import { diagnoseCliConfigFile, loadCliConfigForDoctor } from './cli-config-check.ts'
import { loadConfigWithDoctorFindings } from './configuration.ts'
import { diagnoseDataAndStateDirectories } from './directories.ts'
import type { DoctorContext } from './doctor-context.ts'
import { diagnoseMirrorUsedByExec } from './exec-mirror.ts'
import { diagnoseFiles } from './files.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { diagnoseGitVersionAndConfig } from './git-client.ts'
import { createDoctorGitHostChecks } from './git-hosts.ts'
import { diagnoseDataDirLock, readDataDirLockState } from './lock.ts'
import { createDoctorOriginChecks } from './origins.ts'
import { findOwnerIfUnreadable } from './other-user.ts'
import { diagnoseParentMirror } from './parent.ts'
import { diagnoseUpstreamProxy } from './proxy.ts'
import { diagnosePublicListener } from './public-listener.ts'
import { diagnoseSecretFilePermissions } from './secret-files.ts'
import { diagnoseSeedImport } from './seed.ts'
import { diagnoseServedCertificate } from './served-certificate.ts'
import { diagnoseSigningKey } from './signing-key.ts'
import { diagnoseDiskSpace } from './space.ts'
import { diagnoseTransparentCertificate, diagnoseTransparentHosts } from './transparent.ts'
import { diagnoseUnsignedProvidersAtSidecar } from './unsigned-providers.ts'
import { diagnoseVersionRules } from './version-rules.ts'

const CHECK_TIMEOUT_MS = 30_000

export interface DiagnosticsOptions extends Pick<LoadConfigOptions, 'file' | 'set' | 'cwd' | 'env'> {
  /** A CLI configuration of a client. */
  readonly clientFile?: string | undefined
  /** A file with a token or a JWT; default: the token of `TERRAMIRROR_TOKEN`. */
  readonly tokenFile?: string | undefined
  /** Where clients reach the mirror, ending with `/`; default `publicUrl`. */
  readonly baseUrl?: URL | undefined
  /** No origin is contacted. */
  readonly isOffline: boolean
  /** `HOST/NAMESPACE/TYPE`, to request from their origins and from the mirror. */
  readonly providers: readonly string[]
  /** Finds the mirror of `exec`. With `isRequested`, only that mirror is checked, even on a server. */
  readonly exec?: { readonly choose: () => Promise<MirrorChoice>; readonly isRequested: boolean }
  /** Defaults to the system clock. */
  readonly now?: () => Date
  /** The timeout of each check. Defaults to 30 seconds. */
  readonly timeoutMs?: number
}

/** Examines the mirror in this directory, or else the one that `exec` would use. Findings come in a fixed order. */
export async function runDiagnostics(options: DiagnosticsOptions): Promise<readonly DoctorFinding[]> {
  const { exec, providers } = options
  const isExecOnly = exec?.isRequested || (await isOnlyExecHere(options))
  const choice = isExecOnly || (await hasForeignConfig(options)) ? await exec?.choose().catch(toFinding) : undefined
  if (choice === undefined) return await diagnoseMirror(options)
  if ('verdict' in choice) return [...(await (isExecOnly ? diagnoseMachine : diagnoseMirror)(options)), choice]
  const check: DoctorCheck = { name: 'mirror', run: (signal) => diagnoseMirrorUsedByExec(choice, providers, signal) }
  const findings = await runDoctorChecks([check], options.timeoutMs ?? CHECK_TIMEOUT_MS)
  // If no team mirror is configured, this may be a server before its first start.
  if (!isExecOnly || (choice.kind === 'builtIn' && choice.isImplied))
    return [...(await diagnoseMirror(options)), ...findings]
  const machine = await diagnoseMachine(options)
  const text = 'only what exec would use is checked; to check a server, pass only --config FILE'
  return [...(machine.length > 0 ? machine : [createDoctorFindingFactory('configuration').skipped(text)]), ...findings]
}

/**
 * With `--offline`, checks whether a server could start on a machine that also uses another mirror. Problems are only
 * warnings, because the machine may be just a client. The token and providers are meant for that other mirror.
 */
async function diagnoseMachine(options: DiagnosticsOptions): Promise<readonly DoctorFinding[]> {
  if (!options.isOffline || options.exec?.isRequested) return []
  const env = { ...options.env, TERRAMIRROR_TOKEN: undefined }
  const findings = await diagnoseMirror({ ...options, env, tokenFile: undefined, providers: [] })
  return findings.map((each) => (each.verdict === 'problem' ? { ...each, verdict: 'warning' } : each))
}

/** An invalid URL becomes a finding, so that `--json` still prints a result. */
function toFinding(error: unknown): DoctorFinding {
  if (!(error instanceof CommandError)) throw error
  return createDoctorFindingFactory('mirror').problem(error.message, 'Correct that URL, or remove it.')
}

/** True if no mirror is configured or has run here, and the user asks about no other URL or file. */
async function isOnlyExecHere(options: DiagnosticsOptions): Promise<boolean> {
  if (isConfigured(options) || (options.clientFile ?? options.baseUrl) !== undefined) return false
  const { config } = await loadConfigWithDoctorFindings(options)
  if (config === undefined) return true
  // Many projects have a directory named `data`. One that this user cannot open may be a mirror's.
  return (
    (await fallbackIfFileMissing(access(join(config.dataDir, 'format')), 'missing').catch(() => 'closed')) === 'missing'
  )
}

/** True if the `config.yaml` that happens to be here is invalid. It may belong to another program. */
async function hasForeignConfig(options: DiagnosticsOptions): Promise<boolean> {
  return (
    options.file === undefined &&
    isConfigured(options) &&
    (await loadConfigWithDoctorFindings(options)).config === undefined
  )
}

function isConfigured({ file, set, cwd }: DiagnosticsOptions): boolean {
  return file !== undefined || set.length > 0 || listDefaultMirrorConfigFiles(cwd).length > 0
}

/**
 * Checks a mirror's configuration, directories, certificate, ports and origins, and what clients see. The mirror need
 * not be running, and nothing is changed. If the configuration is invalid, only that is reported.
 */
async function diagnoseMirror(options: DiagnosticsOptions): Promise<readonly DoctorFinding[]> {
  const { file, set, cwd, env, providers } = options
  const { config, findings } = await loadConfigWithDoctorFindings({ file, set, cwd, env })
  if (config === undefined) return findings
  const lock = await readDataDirLockState(config.dataDir)
  const url = options.baseUrl?.href ?? config.publicUrl
  const context: DoctorContext = {
    config,
    env,
    providers,
    isOffline: options.isOffline,
    baseUrl: url === undefined ? undefined : new URL(url),
    isRunning: lock.kind === 'running',
    otherUser: await findOwnerIfUnreadable(config.stateDir),
    now: options.now ?? (() => new Date()),
    log: silentLog(),
  }
  const timeoutMs = options.timeoutMs ?? Math.max(CHECK_TIMEOUT_MS, 3 * config.upstream.metadataTimeout)
  const run = (checks: readonly DoctorCheck[]) => runDoctorChecks(checks, timeoutMs)
  const clientChecks = await createClientChecks(options, context)
  if (isOnClient(options, config)) {
    const text = 'there is no mirror in this directory, so only the client is checked; --config FILE adds the mirror'
    return [createDoctorFindingFactory('configuration').skipped(text), ...(await run(clientChecks))]
  }
  const checks: readonly DoctorCheck[] = [
    { name: 'files', run: () => diagnoseFiles(context) },
    { name: 'secret files', run: () => diagnoseSecretFilePermissions(context, file, cwd) },
    { name: 'signing key', run: () => diagnoseSigningKey(context) },
    { name: 'folders', run: () => diagnoseDataAndStateDirectories(context) },
    { name: 'space', run: () => diagnoseDiskSpace(config) },
    { name: 'seed', run: (signal) => diagnoseSeedImport(context, signal) },
    { name: 'lock', run: async () => [diagnoseDataDirLock(lock, context)] },
    { name: 'listener', run: (signal) => diagnosePublicListener(context, signal) },
    { name: 'real names', run: (signal) => diagnoseTransparentHosts(context, signal) },
    { name: 'real names', run: () => diagnoseTransparentCertificate(context) },
    { name: 'admin API', run: (signal) => diagnoseAdminListener(context, signal) },
    { name: 'certificate', run: () => diagnoseConfiguredCertificate(context) },
    { name: 'served certificate', run: (signal) => diagnoseServedCertificate(context, signal) },
    { name: 'proxy', run: (signal) => diagnoseUpstreamProxy(context, signal) },
    ...(Object.keys(config.git).length === 0
      ? []
      : [{ name: 'git', run: (signal: AbortSignal) => diagnoseGitVersionAndConfig(context, signal) }]),
    ...createDoctorGitHostChecks(context),
    ...createBucketChecks(context),
    ...createDoctorOriginChecks(context),
    { name: 'version rules', run: (signal) => diagnoseVersionRules(context, signal) },
    ...(config.parent ? [{ name: 'parent', run: (signal: AbortSignal) => diagnoseParentMirror(context, signal) }] : []),
    { name: 'unsigned providers', run: async () => diagnoseUnsignedProvidersAtSidecar(config) },
    ...clientChecks,
  ]
  const all = await run(checks)
  // A check that needed the file has the more specific remedy.
  const reported = new Set(all.filter(({ check }) => check !== 'files').map(({ text }) => text))
  return [...findings, ...all.filter(({ check, text }) => check !== 'files' || !reported.has(text))]
}

/** True if the user asks about a client, and nothing here belongs to a mirror. */
function isOnClient(options: DiagnosticsOptions, { dataDir }: Config): boolean {
  const { clientFile, tokenFile, baseUrl } = options
  return !isConfigured(options) && !existsSync(dataDir) && (clientFile ?? tokenFile ?? baseUrl) !== undefined
}

/** The checks of what clients get with their credentials. */
async function createClientChecks(options: DiagnosticsOptions, context: DoctorContext): Promise<DoctorCheck[]> {
  const { clientFile, tokenFile, cwd, env } = options
  const token = await readDoctorClientToken(tokenFile, cwd, env)
  const client = clientFile === undefined ? undefined : await loadCliConfigForDoctor(clientFile, cwd, context)
  const inputs = {
    given: token && 'value' in token ? token : undefined,
    routes: client && 'settings' in client ? findMirrorRoutesInCliConfig(client) : [],
    clientUrl: findClientFacingUrl(context),
  }
  return [
    { name: 'base URL', run: (signal) => diagnoseResponsesAtBaseUrl(inputs, context, signal) },
    { name: 'client file', run: async (signal) => (client ? diagnoseCliConfigFile(client, signal) : []) },
    ...createDoctorAuthChecks(inputs, context),
    { name: 'token', run: async () => (token && 'verdict' in token ? [token] : []) },
  ]
}

/** Without a bucket, its code is not even loaded. */
function createBucketChecks(context: DoctorContext): DoctorCheck[] {
  const { shared } = context.config
  if (shared === undefined) return []
  return [
    {
      name: 'bucket',
      run: async (signal) => (await import('./bucket.ts')).diagnoseBucketAccess(shared, context, signal),
    },
  ]
}

/** True for `HOST/NAMESPACE/TYPE`, the form that `--provider` accepts. */
export function isFullProviderAddress(text: string): boolean {
  const [hostname = '', namespace = '', type = '', ...rest] = text.split('/')
  return rest.length === 0 && parseProviderAddressIfCanonical({ hostname, namespace, type }) !== undefined
}
