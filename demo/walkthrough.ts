import { CacheReader } from './cache-reader.ts'
import { createCliClient } from './cli-client.ts'
import {
  type DemoClient,
  type DemoInstallOptions,
  type DemoProviderRequirement,
  findProgramOnPath,
  hashInstalledProviders,
  LOCK_FILE,
  MAIN_TF_FILE,
  readLockFileHashes,
} from './client.ts'
import type { DemoContext } from './demo-context.ts'
import type { DemoDirectory } from './demo-directory.ts'
import { showCachedFiles, showListedHashes, showSigners, showTrafficDiagram } from './install-report.ts'
import { DemoMirror, type MirrorLogEntry } from './mirror.ts'
import { DemoOrigin } from './origin.ts'
import { createProtocolClient } from './protocol-client.ts'
import {
  filterProtocolRequests,
  summarizeCacheOutcomes,
  summarizeClientRequests,
  summarizeOriginRequests,
} from './request-counts.ts'
import type { DemoScreen } from './screen.ts'

/** The mirror failed one of the demo's checks. */
export class BrokenPromise extends Error {}

/**
 * Runs the demo's steps: install through the mirror, see a tampered archive rejected, and install again without the
 * origin. Its processes have stopped when it returns or throws.
 * @throws BrokenPromise if a check fails, or the signal's reason if it aborts
 */
export async function runDemoWalkthrough(
  screen: DemoScreen,
  directory: DemoDirectory,
  signal: AbortSignal,
): Promise<void> {
  screen.print('This demo runs only on this machine: an origin registry, a mirror, and a client that installs')
  screen.print('two providers. All results are read from their logs, responses and files as they run.')

  screen.heading('1. Start an origin and a mirror')
  await using origin = await DemoOrigin.start(directory.env, signal)
  const configFile = await directory.writeMirrorConfig(origin.facts)
  await using mirror = await DemoMirror.start({ configFile, dataDir: directory.dataDir, env: directory.env }, signal)
  const requirements = listRequirements(origin)
  const client = await chooseClient({ directory, mirror, requirements, signal })
  const context = {
    screen,
    directory,
    origin,
    mirror,
    client,
    requirements,
    cache: new CacheReader(directory.dataDir),
  }
  introduce(context, configFile)

  const first = await directory.writeConfiguration('first', requirements)
  const installed = await installFirst(context, first)
  await installTamperedVersion(context, first)
  await installWithoutOrigin(context, first, installed)
  await stopMirror(context)
}

function listRequirements({ facts }: DemoOrigin): DemoProviderRequirement[] {
  return facts.published.map(({ provider, version }) => ({
    name: provider.slice(provider.lastIndexOf('/') + 1),
    source: `${facts.host}/${provider}`,
    version: `>= ${version}`,
  }))
}

async function chooseClient(parts: {
  directory: DemoDirectory
  mirror: DemoMirror
  requirements: readonly DemoProviderRequirement[]
  signal: AbortSignal
}): Promise<DemoClient> {
  const { directory, mirror, requirements, signal } = parts
  const { shorten, env } = directory
  const program = findProgramOnPath(['terraform', 'tofu'])
  if (program === undefined) return createProtocolClient({ mirror, requirements, shorten })
  const cliConfigFile = await directory.writeCliConfig(mirror.url)
  return createCliClient({ program, env, cliConfigFile, caBundleFile: mirror.caBundleFile, signal, shorten })
}

function introduce({ screen, directory, origin, mirror, client }: DemoContext, configFile: string): void {
  const { address, host, published } = origin.facts
  screen.command(`${directory.variable.slice(1)}=${directory.path}`)
  screen.command(`npm start -- --config ${directory.shorten(configFile)}`)
  screen.facts('origin', [
    `${host} at ${address}, process ${origin.pid}, publishes:`,
    ...published.map(
      ({ provider, version, platforms, keyId }) =>
        `${provider} ${version} for ${platforms.length} platforms, signed with key ${keyId}`,
    ),
  ])
  screen.facts('mirror', [`${mirror.url}, process ${mirror.pid}`])
  screen.facts('client', [client.name])
}

/** Returns the digest of each installed package, by its directory. */
async function installFirst(context: DemoContext, directory: string): Promise<Map<string, string>> {
  const { screen, origin, client } = context
  screen.heading('2. Install through the mirror')
  screen.command(`cd ${context.directory.shorten(directory)}`)
  screen.command(client.setUp)
  const { ok, clientRequests } = await install(context, directory, { upgrade: false })
  const fetched = await origin.newRequests()
  await showTrafficDiagram(context, clientRequests, fetched)
  screen.facts('requests', [summarizeClientRequests(clientRequests)])
  screen.facts('fetched', [summarizeOriginRequests(fetched)])
  const keyIds = await showSigners(context)
  const listed = await showListedHashes(context)
  await showCachedFiles(context)

  const installed = await hashInstalledProviders(directory)
  const expected = origin.facts.published
  check(screen, ok && installed.size === expected.length, `${client.program} installed ${installed.size} providers`)
  const originKeyIds = expected.map(({ keyId }) => keyId).toSorted()
  check(screen, keyIds.join() === originKeyIds.join(), "the signatures were verified with the origin's keys")
  const locked = await readLockFileHashes(directory)
  const known = locked.length > 0 && locked.every((hash) => listed.has(hash))
  check(screen, known, `the ${locked.length} hashes in the lock file match those that the mirror lists`)
  return installed
}

async function installTamperedVersion(context: DemoContext, directory: string): Promise<void> {
  const { screen, origin, mirror, cache, client } = context
  screen.heading('3. The origin serves a tampered version')
  const { provider, version, keyId } = await origin.tamper()
  const source = `${origin.facts.host}/${provider}`
  screen.facts('origin', [
    `publishes ${provider} ${version}, signed with key ${keyId} as before,`,
    'but changes one byte of each archive that it sends',
  ])
  check(screen, await mirror.waitUntilListed(source, version), `the mirror lists ${version}`)
  await origin.newRequests()
  const { ok, clientRequests } = await install(context, directory, { upgrade: true })
  const fetched = (await origin.newRequests()).filter(({ kind }) => kind === 'archive')
  screen.facts('fetched', [
    `${summarizeOriginRequests(fetched)} from the origin, which returned ${fetched.map(({ status }) => status).join(', ')}`,
  ])
  const rejection = clientRequests.findLast(({ err }) => err !== undefined)
  screen.facts('rejected', [
    `${rejection?.status} ${rejection?.err?.code}`,
    rejection?.err?.message ?? 'the mirror logged no error',
  ])

  check(
    screen,
    !ok && rejection?.err?.code === 'CHECKSUM_MISMATCH',
    `the mirror rejected it, and ${client.program} failed`,
  )
  const packageDirs = [...(await hashInstalledProviders(directory)).keys()]
  check(
    screen,
    !packageDirs.some((packageDir) => packageDir.includes(`/${version}/`)),
    `nothing of ${version} was installed`,
  )
  const blobs = await cache.blobs()
  check(
    screen,
    !blobs.some(({ digest }) => digest === rejection?.err?.actual),
    'the tampered archive is not in the cache',
  )
}

async function installWithoutOrigin(
  context: DemoContext,
  first: string,
  before: ReadonlyMap<string, string>,
): Promise<void> {
  const { screen, origin, client } = context
  screen.heading('4. Stop the origin, and install in another directory')
  screen.command(`kill ${origin.pid}`)
  screen.facts('origin', [`process ${origin.pid} ended (${await origin.stop()})`])
  const { shorten } = context.directory
  const directory = await context.directory.cloneConfiguration(first, 'second')
  const [from, to] = [shorten(first), shorten(directory)]
  screen.command(`mkdir ${to} && cd ${to}`)
  screen.command(`cp ${from}/${MAIN_TF_FILE} ${from}/${LOCK_FILE} .`)
  screen.command(client.setUp)
  const { ok, clientRequests } = await install(context, directory, { upgrade: false })
  await showTrafficDiagram(context, clientRequests, undefined)
  screen.facts('requests', [summarizeClientRequests(clientRequests)])
  screen.facts('responses', [summarizeCacheOutcomes(clientRequests)])
  const loggedError = clientRequests.find(({ err }) => err !== undefined)?.err
  if (loggedError !== undefined) screen.facts('log', [`${loggedError.code}: ${loggedError.message}`])

  const after = await hashInstalledProviders(directory)
  const same = [...before].every(([packageDir, digest]) => after.get(packageDir) === digest)
  check(
    screen,
    ok && same,
    `${client.program} installed the same ${after.size} providers from the cache, byte for byte`,
  )
}

async function stopMirror({ screen, mirror }: DemoContext): Promise<void> {
  screen.heading('5. Stop the mirror')
  const outcome = await mirror.stop()
  check(screen, outcome === 0, `the mirror shut down cleanly, with exit code ${outcome}`)
}

/** Shows the command, runs the client, and returns the client's requests from the mirror's log. */
async function install(
  { screen, mirror, client }: DemoContext,
  directory: string,
  options: DemoInstallOptions,
): Promise<{ ok: boolean; clientRequests: MirrorLogEntry[] }> {
  const command = client.command(options)
  if (command !== undefined) screen.command(command)
  await mirror.readNewLogEntries()
  const { ok, transcript } = await client.install(directory, options)
  screen.output(transcript)
  return { ok, clientRequests: filterProtocolRequests(await mirror.readNewLogEntries()) }
}

function check(screen: DemoScreen, passed: boolean, text: string): void {
  screen.checkResult(passed, text)
  if (!passed) throw new BrokenPromise(text)
}
