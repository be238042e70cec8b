import { randomUUID } from 'node:crypto'
import type { Config } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { findOriginKey } from '../../terraform/protocol/origin-key.ts'
import { findProgramAt, PROGRAMS, type Program, type ProgramName } from '../../terraform/protocol/programs.ts'
import type { SigningKey } from '../../terraform/protocol/release-claim.ts'
import { readProgramKeys } from '../../terraform/verify/program-keys.ts'
import { InHouseOrigins } from '../in-house/origins.ts'
import { Metrics } from '../metrics/metrics.ts'
import { ClientWork } from '../mirror/client-work.ts'
import type { View } from '../mirror/view.ts'
import { OriginStates } from '../upstream/origin-states.ts'
import { findOriginConfig, moduleLimits, OriginUpstreams } from './origin-upstreams.ts'
import type { ServerOptions } from './server-options.ts'
import { openCache, openStorage } from './storage.ts'

/** What all use cases are built on: storage, the cache, and the connections to origins and to a fleet's bucket. */
export type Foundation = Awaited<ReturnType<typeof openFoundation>>

/** `opened` closes the result. @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED` */
export async function openFoundation(options: ServerOptions, shutdown: AbortSignal, opened: AsyncDisposableStack) {
  const { config, version, now = Date.now, log } = options
  let originKeys = Object.keys(config.origins)
  const keyOf = (hostname: string): string | undefined => findOriginKey(originKeys, hostname)
  const view: View = {
    id: 'everything',
    allowsOrigin: (hostname) => keyOf(hostname) !== undefined && !findProgramAt(hostname),
    servesPrograms: () => config.programs !== undefined,
  }
  let programKeys = await readAllProgramKeys(config)
  const metrics = new Metrics({ origins: originKeys, ...config.metrics })
  metrics.instance.setInfo({ version, sealed: config.mode === 'sealed' })
  const common = { config, version, metrics, shutdown, now, log }

  const storage = await openStorage({ ...options, ...common }, opened)
  const { dataDirectory, state, workspaces } = storage
  const cache = await openCache({ ...common, ...storage }, opened)
  const { blobs } = cache
  // Only a fleet loads the AWS SDK.
  const sharedStore = opened.use(
    config.shared &&
      (await (await import('./shared-store.ts')).openSharedStore(config.shared, { ...common, state, blobs })),
  )

  const getSigningKeyStatus = (hostname: string) => inHouse.find(hostname)?.keys.describe()
  const origins: OriginStates = new OriginStates({
    origins: config.origins,
    findOriginKey: keyOf,
    getSigningKeyStatus,
    now,
  })
  const instanceId = randomUUID()
  const forOrigins = { ...common, workspaces, states: origins }
  const connections = { instanceId, userAgent: `Terramirror/${version}`, observer: metrics.upstream }
  const upstreams =
    config.mode === 'sealed'
      ? undefined
      : opened.use(await OriginUpstreams.create({ ...forOrigins, ...connections, memory: dataDirectory.metadata }))
  const inHouse = new InHouseOrigins({ ...forOrigins, records: state.records, limitsOf: moduleLimits, sharedStore })

  return {
    ...common,
    ...storage,
    ...cache,
    /** Undefined without other replicas. */
    sharedStore,
    impliesPrograms: options.impliesPrograms,
    origins,
    /** Undefined if the mirror is sealed. */
    upstreams,
    inHouse,
    sources: createSources(config, { upstreams, inHouse, hasBucket: sharedStore !== undefined }),
    /** All configured origins, as operators see them: policies do not apply to operators. */
    view,
    programKeys: ({ name }: Program) => programKeys[name],
    /** The name of this mirror in the hop header. */
    instanceId,
    clientWork: new ClientWork(),
    staleAfterMs: options.staleAfterMs,
    /** Reads the files that the origins of a configuration name, and returns the function that applies it. */
    async prepareOrigins(next: Config): Promise<() => void> {
      const steps = [await upstreams?.prepare(next), await inHouse.prepare(next)]
      const nextKeys = await readAllProgramKeys(next)
      return () => {
        programKeys = nextKeys
        originKeys = Object.keys(next.origins)
        origins.configure(next.origins)
        metrics.upstream.configure(originKeys)
        for (const step of steps) step?.()
      }
    },
  }
}

async function readAllProgramKeys({ programs }: Config): Promise<Record<ProgramName, SigningKey>> {
  const read = (name: ProgramName) => readProgramKeys(PROGRAMS[name], programs?.[name]?.keys, `programs.${name}.keys`)
  return { terraform: await read('terraform'), tofu: await read('tofu'), terragrunt: await read('terragrunt') }
}

/**
 * Decides where each origin's content comes from. A sealed mirror has no `upstreams`, but may have in-house origins.
 */
function createSources(
  config: Config,
  {
    upstreams,
    inHouse,
    hasBucket,
  }: { upstreams: OriginUpstreams | undefined; inHouse: InHouseOrigins; hasBucket: boolean },
) {
  const upstreamsOf = (host: string) => (inHouse.has(host) ? undefined : upstreams)
  const isSealed = (host: string): boolean => (inHouse.find(host) ?? upstreamsOf(host)) === undefined
  return {
    isSealed,
    canFetch: (host: string) => hasBucket || !isSealed(host),
    parentOf: config.parent && ((host: string) => upstreamsOf(host)?.clients.parent()),
    providers: (host: Hostname) => inHouse.find(host)?.providers ?? upstreamsOf(host)?.providersFor(host),
    modules: (host: Hostname) => inHouse.find(host)?.modules ?? upstreamsOf(host)?.modulesFor(host),
    signer: {
      sign: inHouse.sign,
      isNetworkMirror: (host: Hostname) => findOriginConfig(config.origins, host)?.networkMirror !== undefined,
    },
  }
}
