import { existsSync } from 'node:fs'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '../base/files/storage-error.ts'
import { silentLog } from '../base/log.ts'
import type { MirrorChoice } from '../client/commands/mirror-options.ts'
import { CommandError } from '../command-line/command-error.ts'
import { listConfigFiles } from '../config/config-file.ts'
import type { LoadOptions } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { findProviderAddress } from '../terraform/protocol/provider-address.ts'
import { createAccessChecks } from './access/access-checks.ts'
import { findRoutes } from './access/client-credentials.ts'
import { readGivenToken } from './access/client-token.ts'
import { redactUrls } from './access/url-credentials.ts'
import { checkAdmin } from './admin-listener.ts'
import { checkBaseUrl, findClientUrl } from './base-url.ts'
import { checkCertificate } from './certificate.ts'
import { type Check, runChecks } from './check.ts'
import type { CheckContext } from './check-context.ts'
import { checkClientFile, readClientFile } from './client-file.ts'
import { readConfigured } from './configuration.ts'
import { checkDirectories } from './directories.ts'
import { checkExecMirror } from './exec-mirror.ts'
import { type Finding, findingsAbout } from './finding.ts'
import { checkGitClient } from './git-client.ts'
import { findLockState, judgeLock } from './lock.ts'
import { createOriginChecks } from './origins.ts'
import { findOtherUser } from './other-user.ts'
import { checkParent } from './parent.ts'
import { checkProxy } from './proxy.ts'
import { checkListener } from './public-listener.ts'
import { checkSecretFiles } from './secret-files.ts'
import { checkSeed } from './seed.ts'
import { checkServedCertificate } from './served-certificate.ts'
import { checkSpace } from './space.ts'

const CHECK_TIMEOUT_MS = 30_000

export interface ExaminationOptions extends Pick<LoadOptions, 'file' | 'set' | 'cwd' | 'env'> {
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
export async function examine(options: ExaminationOptions): Promise<readonly Finding[]> {
  const { exec, providers } = options
  const isExecOnly = exec?.isRequested || (await isOnlyExecHere(options))
  const choice = isExecOnly || (await hasForeignConfig(options)) ? await exec?.choose().catch(toFinding) : undefined
  if (choice === undefined) return await diagnoseMirror(options)
  if ('verdict' in choice) return [...(isExecOnly ? [] : await diagnoseMirror(options)), choice]
  const check: Check = { name: 'mirror', run: (signal) => checkExecMirror(choice, providers, signal) }
  const findings = (await runChecks([check], options.timeoutMs ?? CHECK_TIMEOUT_MS)).map(redactUrls)
  // If no team mirror is configured, this may be a server before its first start.
  if (!isExecOnly || (choice.kind === 'builtIn' && choice.isImplied))
    return [...(await diagnoseMirror(options)), ...findings]
  return [
    findingsAbout('configuration').skipped(
      'only what exec would use is checked; to check a server, pass only --config FILE',
    ),
    ...findings,
  ]
}

/** An invalid URL becomes a finding, so that `--json` still prints a result. */
function toFinding(error: unknown): Finding {
  if (!(error instanceof CommandError)) throw error
  return findingsAbout('mirror').problem(error.message, 'Correct that URL, or remove it.')
}

/** True if no mirror is configured or has run here, and the user asks about no other URL or file. */
async function isOnlyExecHere(options: ExaminationOptions): Promise<boolean> {
  if (isConfigured(options) || (options.clientFile ?? options.baseUrl) !== undefined) return false
  const { config } = await readConfigured(options)
  if (config === undefined) return true
  // Many projects have a directory named `data`. One that this user cannot open may be a mirror's.
  return (await unlessMissing(access(join(config.dataDir, 'format')), 'missing').catch(() => 'closed')) === 'missing'
}

/** True if the `config.yaml` that happens to be here is invalid. It may belong to another program. */
async function hasForeignConfig(options: ExaminationOptions): Promise<boolean> {
  return options.file === undefined && isConfigured(options) && (await readConfigured(options)).config === undefined
}

function isConfigured({ file, set, cwd }: ExaminationOptions): boolean {
  return file !== undefined || set.length > 0 || listConfigFiles(cwd).length > 0
}

/**
 * Checks a mirror's configuration, directories, certificate, ports and origins, and what clients see. The mirror need
 * not be running, and nothing is changed. If the configuration is invalid, only that is reported.
 */
async function diagnoseMirror(options: ExaminationOptions): Promise<readonly Finding[]> {
  const { file, set, cwd, env, providers } = options
  const { config, findings } = await readConfigured({ file, set, cwd, env })
  if (config === undefined) return findings
  const lock = await findLockState(config.dataDir)
  const url = options.baseUrl?.href ?? config.publicUrl
  const context: CheckContext = {
    config,
    env,
    providers,
    isOffline: options.isOffline,
    baseUrl: url === undefined ? undefined : new URL(url),
    isRunning: lock.kind === 'running',
    otherUser: await findOtherUser(config.stateDir),
    now: options.now ?? (() => new Date()),
    log: silentLog(),
  }
  const run = async (checks: readonly Check[]) =>
    (await runChecks(checks, options.timeoutMs ?? CHECK_TIMEOUT_MS)).map(redactUrls)
  const clientChecks = await createClientChecks(options, context)
  if (isOnClient(options, config)) {
    const text = 'there is no mirror in this directory, so only the client is checked; --config FILE adds the mirror'
    return [findingsAbout('configuration').skipped(text), ...(await run(clientChecks))]
  }
  const checks: readonly Check[] = [
    { name: 'secret files', run: () => checkSecretFiles(context, file, cwd) },
    { name: 'folders', run: () => checkDirectories(context) },
    { name: 'space', run: () => checkSpace(config) },
    { name: 'seed', run: (signal) => checkSeed(context, signal) },
    { name: 'lock', run: async () => [judgeLock(lock, context)] },
    { name: 'listener', run: (signal) => checkListener(context, signal) },
    { name: 'admin API', run: (signal) => checkAdmin(context, signal) },
    { name: 'certificate', run: () => checkCertificate(context) },
    { name: 'served certificate', run: (signal) => checkServedCertificate(context, signal) },
    { name: 'proxy', run: (signal) => checkProxy(context, signal) },
    ...(Object.keys(config.git).length === 0
      ? []
      : [{ name: 'git', run: (signal: AbortSignal) => checkGitClient(context, signal) }]),
    ...createBucketChecks(context),
    ...createOriginChecks(context),
    ...(config.parent ? [{ name: 'parent', run: (signal: AbortSignal) => checkParent(context, signal) }] : []),
    ...clientChecks,
  ]
  return [...findings, ...(await run(checks))]
}

/** True if the user asks about a client, and nothing here belongs to a mirror. */
function isOnClient(options: ExaminationOptions, { dataDir }: Config): boolean {
  const { clientFile, tokenFile, baseUrl } = options
  return !isConfigured(options) && !existsSync(dataDir) && (clientFile ?? tokenFile ?? baseUrl) !== undefined
}

/** The checks of what clients get with their credentials. */
async function createClientChecks(options: ExaminationOptions, context: CheckContext): Promise<Check[]> {
  const { clientFile, tokenFile, cwd, env } = options
  const token = await readGivenToken(tokenFile, cwd, env)
  const client = clientFile === undefined ? undefined : await readClientFile(clientFile, cwd, context)
  const inputs = {
    given: token && 'value' in token ? token : undefined,
    routes: client && 'settings' in client ? findRoutes(client) : [],
    clientUrl: findClientUrl(context),
  }
  return [
    { name: 'base URL', run: (signal) => checkBaseUrl(inputs, context, signal) },
    { name: 'client file', run: async (signal) => (client ? checkClientFile(client, signal) : []) },
    ...createAccessChecks(inputs, context),
    { name: 'token', run: async () => (token && 'verdict' in token ? [token] : []) },
  ]
}

/** Without a bucket, the S3 client is not even loaded. */
function createBucketChecks(context: CheckContext): Check[] {
  const { shared } = context.config
  if (shared === undefined) return []
  return [{ name: 'bucket', run: async (signal) => (await import('./bucket.ts')).checkBucket(shared, context, signal) }]
}

/** True for `HOST/NAMESPACE/TYPE`, the form that `--provider` accepts. */
export function isProviderText(text: string): boolean {
  const [hostname = '', namespace = '', type = '', ...rest] = text.split('/')
  return rest.length === 0 && findProviderAddress({ hostname, namespace, type }) !== undefined
}
