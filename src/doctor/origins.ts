import { isMirrorError } from '../base/errors.ts'
import { OriginUpstreams } from '../server/startup/origin-upstreams.ts'
import { OriginStates } from '../server/upstream/origin-states.ts'
import { type Hostname, parseHostname } from '../terraform/protocol/hostname.ts'
import { findOriginKey } from '../terraform/protocol/origin-key.ts'
import { parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import type { Check } from './check.ts'
import type { CheckContext } from './check-context.ts'
import { judgeClock } from './clock.ts'
import { type Finding, findingsAbout } from './finding.ts'
import { type NamedOrigin, type TriedConnection, tryConnection } from './origin-connection.ts'
import { judgeRegistry } from './registry.ts'

/** The time limit of a connection. */
const CONNECT_MS = 8_000

/** The checks of all origins that have a name, and of the clock, which is compared with theirs. */
export function createOriginChecks(context: CheckContext, chooseProvider: ChooseProvider): readonly Check[] {
  const { origins } = context.config
  const names = Object.keys(origins).filter((key) => !key.startsWith('*.'))
  const inHouse = names.filter((name) => origins[name]?.filesystem !== undefined)
  const remote = names.filter((name) => !inHouse.includes(name))
  const directories = inHouse.map((name) => ({
    name: `origin ${name}`,
    run: async (signal: AbortSignal) =>
      (await import('./in-house.ts')).checkInHouseOrigin(parseHostname(name), context, signal),
  }))
  return [...createRemoteChecks(remote, context, chooseProvider), ...directories]
}

function createRemoteChecks(names: readonly string[], context: CheckContext, chooseProvider: ChooseProvider): Check[] {
  const { config, isOffline } = context
  if (config.mode === 'sealed' || isOffline) {
    const why = isOffline ? 'no origin is contacted (--offline)' : 'the mirror is sealed and contacts no origin'
    return [
      { name: 'clock', run: async () => [await judgeClock([], context)] },
      { name: 'origins', run: async () => [findingsAbout('origins').skipped(why)] },
    ]
  }
  const origins = names.map((name): NamedOrigin => {
    const settings = config.origins[name]
    if (settings === undefined) throw new Error(`no settings of ${name}`)
    return { hostname: parseHostname(name), settings }
  })
  const tried = origins.map((origin) => ({
    origin,
    connection: Promise.withResolvers<TriedConnection>(),
  }))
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
          return await judgeNetworkMirror(hostname, context, await chooseProvider(hostname), signal)
        }
        connect(origin, context, signal).then(connection.resolve, connection.reject)
        const { finding, isOpen } = await connection.promise
        if (!isOpen) return [finding]
        return [finding, ...(await judgeOrigin(origin, context, await chooseProvider(origin.hostname), signal))]
      },
    })),
  ]
}

/** Ends in time, whatever hangs: a look-up of a name cannot be given up. */
async function connect(origin: NamedOrigin, context: CheckContext, signal: AbortSignal): Promise<TriedConnection> {
  const about = findingsAbout(`origin ${origin.hostname}: connection`)
  const limit = AbortSignal.any([signal, AbortSignal.timeout(CONNECT_MS)])
  const late = Promise.withResolvers<TriedConnection>()
  const finding = about.problem(`no connection after ${CONNECT_MS / 1000} s`, 'Check DNS, the firewall and the proxy.')
  const timer = setTimeout(() => late.resolve({ finding, isOpen: false, date: undefined }), CONNECT_MS + 500)
  return Promise.race([tryConnection(origin, context, limit), late.promise]).finally(() => clearTimeout(timer))
}

/** Names a provider (`NAMESPACE/TYPE`) of an origin to ask for, if one is known. */
export type ChooseProvider = (hostname: string) => Promise<string | undefined>

async function judgeOrigin(
  origin: NamedOrigin,
  context: CheckContext,
  provider: string | undefined,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const about = findingsAbout(`origin ${origin.hostname}`)
  await using upstreams = await openUpstreams(context)
  try {
    const question = { origin, upstream: upstreams.for(origin.hostname), provider, now: context.now() }
    // Awaited here: the upstreams are closed behind it.
    return await judgeRegistry(question, signal)
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return [about.problem(error.message, 'See docs/troubleshooting.md.')]
  }
}

/** Requests only a version list, because a release may cost downloads. */
async function judgeNetworkMirror(
  hostname: Hostname,
  context: CheckContext,
  provider: string | undefined,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const about = findingsAbout(`origin ${hostname}`)
  if (provider === undefined)
    return [about.skipped('name a provider of its network mirror: --provider HOST/NAMESPACE/TYPE')]
  await using upstreams = await openUpstreams(context)
  try {
    const address = parseProviderAddressText(`${hostname}/${provider}`)
    const { versions } = await upstreams.for(hostname).versions(address, { signal, hops: [] })
    return [about.ok(`its network mirror lists ${versions.length} versions of ${provider}; its hashes are unsigned`)]
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return [about.problem(error.message, 'Check "networkMirror", or name another provider: --provider.')]
  }
}

/** As the mirror composes them, but with a short patience, and nothing is remembered. The caller disposes of them. */
export function openUpstreams({ config, log, now }: CheckContext): Promise<OriginUpstreams> {
  const keys = Object.keys(config.origins)
  const clock = () => now().getTime()
  return OriginUpstreams.create({
    config: { ...config, upstream: { ...config.upstream, retries: Math.min(1, config.upstream.retries) } },
    memory: { get: async () => undefined, set: async () => undefined },
    workspaces: { create: () => Promise.reject(new Error('no module is fetched')) },
    observer: {
      sending: () => undefined,
      answered: () => undefined,
      received: () => undefined,
      retried: () => undefined,
    },
    states: new OriginStates({ origins: config.origins, keyOf: (host) => findOriginKey(keys, host), now: clock }),
    instanceId: 'doctor',
    userAgent: config.upstream.userAgent ?? 'Terramirror doctor',
    now: clock,
    log,
  })
}
