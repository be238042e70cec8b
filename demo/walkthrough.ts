import { join } from 'node:path'
import { WarmResult } from '../src/admin-api/warm.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import { CacheReader } from './cache-reader.ts'
import { createCliClient } from './cli-client.ts'
import { type DemoClient, findProgramOnPath, type Installation } from './client.ts'
import type { DemoContext } from './demo-context.ts'
import { ADMIN_TOKEN_FILE, CA_FILE, type DemoDirectory, SIDECAR_CLI_CONFIG_FILE } from './demo-directory.ts'
import { DemoMirror, type MirrorLogEntry } from './mirror.ts'
import { DemoOrigin } from './origin.ts'
import type { PublishedItem } from './origin-process.ts'
import { DemoProject } from './project.ts'
import { createProtocolClient } from './protocol-client.ts'
import type { DemoScreen } from './screen.ts'
import { drawTrafficDiagram, type Traffic } from './traffic-diagram.ts'

/** The mirror failed one of the demo's checks. */
export class BrokenPromise extends Error {}

/**
 * Runs the demo's steps, and returns one line for each. A step returns its line only after it has checked every claim
 * in it. The demo's processes have stopped when this returns or throws.
 * @throws BrokenPromise if a check fails, or the signal's reason if it aborts
 */
export async function runDemoWalkthrough(
  screen: DemoScreen,
  directory: DemoDirectory,
  signal: AbortSignal,
): Promise<string[]> {
  screen.print('This demo runs an origin registry, a mirror and a sidecar on this machine, and checks each result.')
  screen.print()
  screen.command([`cd ${directory.path}`])
  await using origin = await DemoOrigin.start(directory.env, signal)
  const configFile = await directory.writeMirrorConfig(origin.facts)
  screen.command([`terramirror serve --config ${configFile}`])
  await using mirror = await DemoMirror.start({ directory, configFile, caFile: CA_FILE }, signal)
  const client = await chooseClient(directory, signal)
  const context = { screen, directory, origin, mirror, client, cache: new CacheReader(directory.dataDir), signal }
  screen.facts('origin', [`${origin.facts.host} at ${origin.facts.address}, process ${origin.pid}`])
  screen.facts('mirror', [`${mirror.url}, process ${mirror.pid}`])
  screen.facts('client', [client.name])

  const { widget, gadget, net } = origin.facts.published
  const onLaptop = {
    project: await DemoProject.create(directory.path, 'laptop', [widget]),
    server: mirror,
    cliConfigFile: await directory.writeCliConfig(mirror.url),
    caFile: CA_FILE,
  }
  const results = [
    await installThroughMirror(context, onLaptop, widget),
    await rejectTamperedVersion(context, onLaptop),
    await warmCache(context, gadget, net),
    await installFromSidecar(context, [gadget, net]),
  ]
  await stopCleanly(mirror, 'mirror')
  return results
}

async function chooseClient(directory: DemoDirectory, signal: AbortSignal): Promise<DemoClient> {
  const program = findProgramOnPath(['terraform', 'tofu'])
  if (program === undefined) return createProtocolClient(directory.path)
  return createCliClient({ program, directory, signal })
}

async function installThroughMirror(
  context: DemoContext,
  installation: Installation,
  provider: PublishedItem,
): Promise<string> {
  const { screen, origin, client, cache } = context
  screen.heading('1. Install through the network mirror')
  await installAndCompare(context, installation)
  const signer = await cache.findSigner(provider)
  check(
    signer?.keyId === origin.facts.keyId,
    `the mirror has no copy of ${label(provider)} with the origin's signature`,
  )
  screen.facts('cached', [`${label(provider)}, signed by ${signer.userId}`])
  return `Network mirror: ${client.program} installed ${label(provider)}, which the mirror verified and cached`
}

async function rejectTamperedVersion(context: DemoContext, installation: Installation): Promise<string> {
  const { screen, origin, mirror, cache, client } = context
  screen.heading('2. The origin serves a tampered version')
  const tampered = await origin.tamper()
  screen.facts('origin', [`signs ${label(tampered)} as usual, but changes one byte of the archive that it sends`])
  check(await mirror.waitUntilListed(tampered.source, tampered.version), `the mirror does not list ${label(tampered)}`)
  const { ok, requests } = await install(context, { ...installation, upgrade: true })
  check(!ok, `${client.program} succeeded although ${label(tampered)} was tampered with`)
  const rejection = requests.findLast(({ err }) => err !== undefined)
  check(rejection?.err?.code === 'CHECKSUM_MISMATCH', 'the mirror logged no checksum mismatch')
  screen.facts('mirror', [`responded with ${rejection.status} ${rejection.err.code}`])

  const installed = await installation.project.hashInstalled(tampered)
  check(installed === undefined, `${client.program} installed files of ${label(tampered)}`)
  const { actual } = rejection.err
  check(actual !== undefined, 'the mirror did not log the digest of the tampered archive')
  check(!cache.hasBlob(actual), 'the tampered archive is in the cache')
  return `Tampering: the mirror rejected ${label(tampered)}, so it was neither cached nor installed`
}

async function warmCache(context: DemoContext, provider: PublishedItem, module: PublishedItem): Promise<string> {
  const { screen, directory, mirror } = context
  screen.heading('3. Warm the cache through the admin API')
  const url = `${await mirror.findAdminUrl()}admin/api/v1/warm?wait=true&platform=${CURRENT_PLATFORM}`
  const request = JSON.stringify({ providers: [provider.name], modules: [module.name] })
  screen.command([
    `curl --cacert ${CA_FILE} -H "Authorization: Bearer $(cat ${ADMIN_TOKEN_FILE})"`,
    `-d '${request}'`,
    `'${url}'`,
  ])
  const { status, body } = await mirror.post(url, request, join(directory.path, ADMIN_TOKEN_FILE))
  check(status === 201, `the admin API responded with ${status}: ${body}`)
  const { succeeded, cached = [] } = WarmResult.parse(JSON.parse(body.toString()))
  check(succeeded === true, `the warm job failed: ${body}`)
  screen.facts('cached', cached)
  for (const item of [provider, module]) {
    const isCached = cached.some((line) => line.startsWith(`${item.source} ${item.version}`))
    check(isCached, `the warm job did not cache ${label(item)}`)
  }
  return `Warming: one request cached the provider ${label(provider)} and the module ${label(module)}`
}

async function installFromSidecar(context: DemoContext, warmed: readonly PublishedItem[]): Promise<string> {
  const { screen, directory, origin, mirror, client, signal } = context
  screen.heading('4. Stop the origin, and install from a sidecar')
  screen.command([`kill ${origin.pid}`])
  await origin.stop()
  const configFile = await directory.writeSidecarConfig(mirror.url, origin.facts.host)
  screen.command([`terramirror serve --config ${configFile}`])
  await using sidecar = await DemoMirror.start({ directory, configFile }, signal)
  screen.facts('sidecar', [`${sidecar.url}, process ${sidecar.pid}`])

  const project = await DemoProject.create(directory.path, 'runner', warmed)
  await mirror.readNewRequests()
  const toSidecar = await installAndCompare(context, {
    project,
    server: sidecar,
    cliConfigFile: SIDECAR_CLI_CONFIG_FILE,
  })
  const toMirror = await mirror.readNewRequests()
  for (const item of warmed) {
    check(isServed(item, toMirror), `the sidecar did not get ${label(item)} from the mirror`)
  }
  screen.picture(drawTrafficDiagram(measureTraffic(toSidecar), measureTraffic(toMirror)))
  await stopCleanly(sidecar, 'sidecar')
  return `Sidecar: with the origin down, ${client.program} installed both on a runner, byte for byte`
}

/** Checks that the server delivered exactly the files that the origin published. Returns the client's requests. */
async function installAndCompare(context: DemoContext, installation: Installation): Promise<MirrorLogEntry[]> {
  const { program } = context.client
  const { project, server } = installation
  const { ok, requests } = await install(context, installation)
  check(ok, `${program} failed in the directory ${project.name}`)
  for (const item of project.items) {
    const installed = await project.hashInstalled(item)
    check(installed !== undefined, `${program} did not install ${label(item)}`)
    check(installed === item.h1, `the installed files of ${label(item)} differ from the origin's`)
    check(isServed(item, requests), `${program} did not get ${label(item)} from ${server.url}`)
  }
  return requests
}

/** Shows the command, runs the client, and returns the client's requests from the server's log. */
async function install(
  { screen, client }: DemoContext,
  installation: Installation,
): Promise<{ ok: boolean; requests: MirrorLogEntry[] }> {
  screen.command(client.command(installation))
  await installation.server.readNewRequests()
  const { ok, transcript } = await client.install(installation)
  screen.output(transcript)
  return { ok, requests: await installation.server.readNewRequests() }
}

async function stopCleanly(server: DemoMirror, role: string): Promise<void> {
  const outcome = await server.stop()
  check(outcome === 0, `the ${role} shut down with ${outcome} instead of exit code 0`)
}

function isServed({ kind, source, version }: PublishedItem, requests: readonly MirrorLogEntry[]): boolean {
  return requests.some((request) => request[kind] === source && request.version === version && request.status === 200)
}

function measureTraffic(requests: readonly MirrorLogEntry[]): Traffic {
  return { requests: requests.length, bytes: requests.reduce((sum, { bytes = 0 }) => sum + bytes, 0) }
}

function label({ name, version }: PublishedItem): string {
  return `${name} ${version}`
}

function check(passed: boolean, failure: string): asserts passed {
  if (!passed) throw new BrokenPromise(failure)
}
