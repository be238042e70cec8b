import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, statSync, writeSync } from 'node:fs'
import { cp, mkdtemp, readdir, rm, rmdir, writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { stripVTControlCharacters } from 'node:util'
import { getTerraformFileKind } from '../../terraform/hcl/file-names.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { parseVersion } from '../../terraform/protocol/versions/version.ts'
import type { ExecChildProcessRunner } from '../exec/child-process.ts'
import type { ExecSession } from '../exec/session.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import type { ParsedInitCommand } from './init-command.ts'
import {
  createLockFileEntry,
  type LockFileEntry,
  type LockFileSnapshot,
  readLockFileSnapshot,
  restoreLockFile,
} from './lock-entries.ts'
import { CURRENT_PLATFORM } from './prepare-provider.ts'
import { type ProviderInstallationSources, withoutTerragruntPluginCache } from './provider-sources.ts'

const REGISTRY_REQUEST = /^((?:[^/]+\/){2}[^/]+)\/(?:versions|([^/]+)\/download\/(\w+\/\w+))$/
/** What clients print about the modules that they install. The real `init` finds them installed, and says nothing. */
const MODULE_PROGRESS = /^(?:Upgrading modules|Downloading |- \S+ in )/
/** What a trial needs of a data directory to see the same modules. */
const MODULE_STATE = ['modules/modules.json', 'environment']

type OnChoice = (entry: LockFileEntry, client: { readonly version: string; readonly platform: string }) => void

export interface ExecTrialInitParts {
  readonly lockFile: LockFileSnapshot
  readonly sources: ProviderInstallationSources
  readonly session: ExecSession
  readonly connection: MirrorConnection
  readonly runner: ExecChildProcessRunner
  readonly env: NodeJS.ProcessEnv
}

export interface ExecTrialInitResult {
  /** The versions that the client would install from the mirror, without hashes. Empty if it failed before choosing. */
  readonly chosen: readonly LockFileEntry[]
  /** The same as from `detectClientVersion`. Undefined if the requests did not reveal it. */
  readonly clientVersion: string | undefined
  /** True if the trial has installed all modules. */
  readonly hasInstalledModules: boolean
}

/**
 * Learns which provider versions the client chooses, by running the same `init` against a registry that lists versions
 * and denies every download. The trial contacts no backend, and leaves the lock file as it is. It installs the modules
 * if the data directory is new. Otherwise, it changes nothing there, and downloads missing modules for itself.
 * @throws plain system errors
 */
export async function resolveVersionsByTrialInit(
  init: ParsedInitCommand,
  parts: ExecTrialInitParts,
): Promise<ExecTrialInitResult> {
  const { lockFile, sources, session, runner, env } = parts
  await using opened = new AsyncDisposableStack()
  const chosen: LockFileEntry[] = []
  let clientVersion: string | undefined
  const onChoice: OnChoice = (entry, client) => {
    chosen.push(entry)
    // Terraform 0.13 has no lock file.
    if (client.platform === CURRENT_PLATFORM && /^[1-9]/.test(client.version)) clientVersion = client.version
  }
  const registry = await startRegistry(onChoice, parts, opened)
  const work = opened.adopt(await mkdtemp(join(session.directory, 'trial-')), (path) => rm(path, { recursive: true }))
  const config = join(work, 'cli.tfrc')
  await writeFile(config, sources.withRegistry(registry), { mode: 0o600 })

  // A data directory that is in use names a backend, whose state the client would read in spite of `-backend=false`.
  const isUnused = (await readdir(init.dataDirectory).catch(() => [])).length === 0
  // In JSON, the messages about modules must be a part of the real output.
  const printsJson = init.isJson || init.hasJsonFile
  const isInPlace = isUnused && !printsJson
  for (const name of MODULE_STATE.filter((each) => existsSync(join(init.dataDirectory, each))))
    await cp(join(init.dataDirectory, name), join(work, name), { dereference: true })
  const workspaces = await listWorkspaceDirectories(init)
  opened.defer(async () => {
    for (const path of await listWorkspaceDirectories(init))
      if (!workspaces.includes(path)) await rmdir(path).catch(() => undefined)
  })

  // With `-upgrade`, the real `init` chooses again. A rare wrong guess is cheaper than downloading all modules twice.
  const skipsModules = init.isUpgrade && !isInPlace
  const argv = [...init.argv, '-backend=false', '-input=false']
  if (skipsModules) argv.push('-get=false')
  // The last value wins. The user's file may be a pipe, whose reader must not get the trial's errors.
  if (init.hasJsonFile) argv.push(`-json-into=${join(work, 'output.json')}`)
  const exitStatus = await runner.run(
    argv,
    {
      ...withoutTerragruntPluginCache(env),
      ...(!isInPlace && { TF_DATA_DIR: work }),
      TF_CLI_CONFIG_FILE: config,
      CHECKPOINT_DISABLE: '1',
    },
    isInPlace ? showModuleProgress : () => undefined,
  )
  // If no module needs a provider, the client drops the entries of those that only the state needs.
  if (exitStatus === 0 && (await hasLostEntries(lockFile))) await restoreLockFile(lockFile)
  return { chosen, clientVersion, hasInstalledModules: isInPlace && (exitStatus === 0 || chosen.length > 0) }
}

/** A pipe rules out a trial, which would consume the real `init`'s variables, or choose modules without them. */
export async function hasPipedVariableFile({ directory, variableFiles }: ParsedInitCommand): Promise<boolean> {
  const automatic = (await readdir(directory)).filter((name) => getTerraformFileKind(name) === 'variables')
  return [...variableFiles, ...automatic]
    .map((name) => resolve(directory, name))
    .some(
      (path) => /^\/(?:dev\/(?:fd|stdin)|proc\/)/.test(path) || !statSync(path, { throwIfNoEntry: false })?.isFile(),
    )
}

async function hasLostEntries({ path, entries: before = [] }: LockFileSnapshot): Promise<boolean> {
  const { entries = before } = await readLockFileSnapshot(path)
  return before.some(({ source }) => !entries.some((entry) => entry.source === source))
}

/** Resolves to the URL that takes the place of the mirror's `v1/providers/`. */
async function startRegistry(
  onChoice: OnChoice,
  { sources, connection, runner }: ExecTrialInitParts,
  opened: AsyncDisposableStack,
): Promise<string> {
  const base = `/${randomBytes(24).toString('hex')}/`
  const respond = async ({ url = '', headers }: IncomingMessage, outgoing: ServerResponse): Promise<void> => {
    const [path, name = '', text, platform = ''] =
      REGISTRY_REQUEST.exec(url.startsWith(base) ? url.slice(base.length) : '') ?? []
    const address = parseProviderAddressText(decodeURIComponent(name))
    // The name of a provider that the user installs from elsewhere may be private.
    if (sources.findOtherSource(address) !== undefined) return void outgoing.writeHead(403).end()
    if (text !== undefined) {
      const version = parseVersion(decodeURIComponent(text))
      const client = { version: String(headers['x-terraform-version']), platform: platform.replace('/', '_') }
      if (version !== undefined) onChoice(createLockFileEntry(address, version), client)
      return void outgoing.writeHead(403).end()
    }
    const request = { headers: { 'accept-encoding': headers['accept-encoding'] ?? '' }, signal: runner.interrupted }
    const response = await connection.request(`v1/providers/${path}`, request)
    // After most other errors, the client would try again.
    outgoing.statusCode = response.statusCode === 200 ? 200 : 403
    outgoing.setHeader('content-encoding', response.headers['content-encoding'] ?? [])
    await pipeline(response, outgoing)
  }
  const server = createServer((incoming, outgoing) => {
    respond(incoming, outgoing).catch(() => (outgoing.headersSent ? outgoing.destroy() : outgoing.writeHead(403).end()))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  opened.defer(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${base}`
}

function showModuleProgress(line: string): void {
  try {
    if (MODULE_PROGRESS.test(stripVTControlCharacters(line))) writeSync(1, `${line}\n`)
  } catch {
    // The real `init` finds out for itself that nobody reads its output.
  }
}

/**
 * Without a backend, the client creates a directory for the selected workspace's local state. The real `init` would
 * then assume that the workspace exists. The parent directory comes last.
 */
async function listWorkspaceDirectories({ directory }: ParsedInitCommand): Promise<string[]> {
  const parent = join(directory, 'terraform.tfstate.d')
  const names = await readdir(parent).catch(() => undefined)
  return names === undefined ? [] : [...names.map((name) => join(parent, name)), parent]
}
