import { settledWithin } from '../base/concurrency/deadline.ts'
import { isMirrorError } from '../base/errors.ts'
import { OriginUpstreams } from '../server/startup/origin-upstreams.ts'
import { OriginStates } from '../server/upstream/origin-states.ts'
import { type Hostname, parseHostname } from '../terraform/protocol/hostname.ts'
import { findOriginKey } from '../terraform/protocol/origin-key.ts'
import { parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import { findCachedPackage } from './cached-package.ts'
import type { Check } from './check.ts'
import type { CheckContext } from './check-context.ts'
import { judgeClock } from './clock.ts'
import { type Finding, findingsAbout } from './finding.ts'
import { checkInHouseOrigin } from './in-house.ts'
import { type NamedOrigin, type TriedConnection, tryConnection } from './origin-connection.ts'
import { judgeRegistry } from './registry.ts'

const CONNECT_MS = 8_000

/** A provider of each public registry that every mirror may request. */
const WELL_KNOWN: Readonly<Record<string, string>> = {
  'registry.terraform.io': 'hashicorp/null',
  'registry.opentofu.org': 'hashicorp/null',
}

/** The checks of all origins except wildcards, and of the local clock against their clocks. */
export function createOriginChecks(context: CheckContext): readonly Check[] {
  const named = Object.entries(context.config.origins)
    .filter(([key]) => !key.startsWith('*.'))
    .map(([key, settings]) => ({ hostname: parseHostname(key), settings }))
  const { inHouse = [], remote = [] } = Object.groupBy(named, ({ settings }) =>
    settings.filesystem === undefined ? 'remote' : 'inHouse',
  )
  const directories = inHouse.map(
    ({ hostname }): Check => ({
      name: `origin ${hostname}`,
      run: (signal) => checkInHouseOrigin(hostname, context, signal),
    }),
  )
  return [...createRemoteChecks(remote, context), ...directories]
}

function createRemoteChecks(origins: readonly NamedOrigin[], context: CheckContext): Check[] {
  const { config, isOffline } = context
  // `checkParent` replaces these checks.
  if (config.parent !== undefined) return [{ name: 'clock', run: async () => [await judgeClock([], context)] }]
  if (config.mode === 'sealed' || isOffline) {
    const why = isOffline ? 'no origin is contacted (--offline)' : 'the mirror is sealed and contacts no origin'
    return [
      { name: 'clock', run: async () => [await judgeClock([], context)] },
      { name: 'origins', run: async () => [findingsAbout('origins').skipped(why)] },
    ]
  }
  const tried = origins.map((origin) => ({ origin, connection: Promise.withResolvers<TriedConnection>() }))
  return [
    {
      name: 'clock',
      run: async () => {
        const all = await Promise.allSettled(tried.map(({ connection }) => connection.promise))
        const dates = all.flatMap((each) => (each.status === 'fulfilled' ? (each.value.date ?? []) : []))
        return [await judgeClock(dates, context)]
      },
    },
    ...tried.map(({ origin, connection }) => ({
      name: `origin ${origin.hostname}`,
      run: async (signal: AbortSignal) => {
        const { hostname, settings } = origin
        if (settings.networkMirror !== undefined) {
          connection.reject(new Error('not checked, because this origin is served from a network mirror'))
          return await checkNetworkMirror(hostname, context, signal)
        }
        connect(origin, context, signal).then(connection.resolve, connection.reject)
        const { finding, isOpen } = await connection.promise
        if (!isOpen) return [finding]
        return [finding, ...(await checkOrigin(origin, context, signal))]
      },
    })),
  ]
}

/** Always returns in time, even though a DNS lookup cannot be canceled. */
async function connect(origin: NamedOrigin, context: CheckContext, signal: AbortSignal): Promise<TriedConnection> {
  const report = findingsAbout(`origin ${origin.hostname}: connection`)
  const limit = AbortSignal.any([signal, AbortSignal.timeout(CONNECT_MS)])
  const trying = tryConnection(origin, context, limit)
  if (await settledWithin(trying, CONNECT_MS + 500)) return await trying
  const finding = report.problem(`no connection after ${CONNECT_MS / 1000} s`, 'Check DNS, the firewall and the proxy.')
  return { finding, isOpen: false, date: undefined }
}

/** `NAMESPACE/TYPE`: the one that the user names, or else a cached one, or a well-known one. */
async function chooseProvider(hostname: string, { providers, config, log }: CheckContext): Promise<string | undefined> {
  const named = providers.map(parseProviderAddressText).find((each) => each.hostname === hostname)
  const address = named ?? (await findCachedPackage(config.dataDir, log, hostname))?.address
  if (address !== undefined) return `${address.namespace}/${address.type}`
  return WELL_KNOWN[hostname]
}

async function checkOrigin(
  origin: NamedOrigin,
  context: CheckContext,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const report = findingsAbout(`origin ${origin.hostname}`)
  const provider = await chooseProvider(origin.hostname, context)
  await using upstreams = await openUpstreams(context)
  try {
    const probe = { origin, upstream: upstreams.providersFor(origin.hostname), provider, now: context.now() }
    // Must be awaited here, because the upstreams are disposed on return.
    return await judgeRegistry(probe, signal)
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return [report.problem(error.message, 'See docs/troubleshooting.md.')]
  }
}

/** Requests only a version list, because a release may cost downloads. */
async function checkNetworkMirror(
  hostname: Hostname,
  context: CheckContext,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const report = findingsAbout(`origin ${hostname}`)
  const provider = await chooseProvider(hostname, context)
  if (provider === undefined)
    return [report.skipped('name a provider of its network mirror: --provider HOST/NAMESPACE/TYPE')]
  await using upstreams = await openUpstreams(context)
  try {
    const address = parseProviderAddressText(`${hostname}/${provider}`)
    const { versions } = await upstreams.providersFor(hostname).versions(address, { signal, hops: [] })
    return [report.ok(`its network mirror lists ${versions.length} versions of ${provider}; its hashes are unsigned`)]
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return [report.problem(error.message, 'Check "networkMirror", or name another provider: --provider.')]
  }
}

/** Builds the upstreams as the mirror does, but with at most one retry and no cache. The caller disposes of them. */
export function openUpstreams({ config, log, now }: CheckContext): Promise<OriginUpstreams> {
  const keys = Object.keys(config.origins)
  const clock = () => now().getTime()
  return OriginUpstreams.create({
    config: { ...config, upstream: { ...config.upstream, retries: Math.min(1, config.upstream.retries) } },
    memory: { get: async () => undefined, set: async () => undefined },
    workspaces: { create: () => Promise.reject(new Error('no module is fetched')) },
    observer: {
      sending: () => undefined,
      responded: () => undefined,
      received: () => undefined,
      retried: () => undefined,
    },
    states: new OriginStates({
      origins: config.origins,
      findOriginKey: (host) => findOriginKey(keys, host),
      now: clock,
    }),
    instanceId: 'doctor',
    userAgent: config.upstream.userAgent ?? 'Terramirror doctor',
    now: clock,
    log,
  })
}
