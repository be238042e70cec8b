import { hash, randomBytes } from 'node:crypto'
import { mkdir, mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import manifest from '../package.json' with { type: 'json' }
import { requestAdmin } from '../test/fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../test/fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../test/fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../test/fixtures/origin/origin-key.ts'
import { startReleaseSite } from '../test/fixtures/release-site.ts'
import { TestJwtSigningKey } from '../test/server/access/issuer.ts'
import { ISSUER_HOST } from '../test/server/access/two-teams.ts'
import { COMPANY_CALLERS, type CompanyCaller, GIT_HOST, IN_HOUSE_HOST, REGISTRY_HOST, VENDOR_HOST } from './company.ts'
import { buildCompanyConfig } from './company-configuration.ts'
import { type CompanyCredentials, locateProvider, simulateInit } from './company-init.ts'
import { scheduleAdminActions } from './company-operators.ts'
import { COMPANY_PLATFORMS, daysAgo, publishModules, publishProviders, publishRepository } from './company-releases.ts'

const OLD_ENOUGH = { platforms: COMPANY_PLATFORMS, signedAt: daysAgo(10) }
const SIZES = {
  full: { days: 30, callers: COMPANY_CALLERS, scale: 1 },
  /** For tests. */
  small: { days: 0, callers: COMPANY_CALLERS.slice(0, 1), scale: 0.0001 },
}

/** A running mirror with its origin. Disposing stops both and removes their files. */
export interface ShowcaseMirror extends AsyncDisposable {
  readonly mirror: InProcessTestMirror
  readonly origin: TestOrigin
  /** The credentials of a CI job. */
  readonly asJob: CompanyCredentials
  /** Admin tokens by role. */
  readonly tokens: { readonly write: string; readonly read: string }
}

/**
 * Starts a made-up company's mirror on this machine, and populates it with real requests. Its clock is set back
 * meanwhile, so that it has a history. The newest releases are still below their minimum age.
 */
export async function startShowcaseMirror(
  size: keyof typeof SIZES,
  signal?: AbortSignal,
  onProgress?: (step: string) => void,
): Promise<ShowcaseMirror> {
  const { days, callers, scale } = SIZES[size]
  await using opened = new AsyncDisposableStack()
  const origin = opened.use(
    await startOrigin({ hosts: [REGISTRY_HOST, VENDOR_HOST, IN_HOUSE_HOST, GIT_HOST, ISSUER_HOST] }),
  )
  const site = opened.use(await startReleaseSite())
  const directory = opened.use(await mkdtempDisposable(join(tmpdir(), 'terramirror-showcase-'))).path
  const publishOptions = { origin, inHouseDir: join(directory, 'in-house'), callers, scale, signal }
  await mkdir(publishOptions.inHouseDir)
  onProgress?.('Publishing providers')
  await publishProviders(publishOptions)
  onProgress?.('Publishing modules')
  await publishModules(publishOptions)
  const repository = await publishRepository(origin, opened)
  const issuer = new TestJwtSigningKey().publishAt(origin)
  const secret = randomBytes(16)
  const getToken = (name: string) => hash('sha256', secret.toString('hex') + name).slice(0, 32)
  const getAuthHeaders = ({ name, team, isLaptop }: CompanyCaller) => ({
    authorization: `Bearer ${isLaptop ? getToken(name) : issuer.jwt({ repository: name, team, sub: `repo:${name}` })}`,
  })
  let daysBehind = days
  const mirror = opened.use(
    await startMirror({
      origin: { address: origin.address, caPem: origin.caPem, hosts: [REGISTRY_HOST, VENDOR_HOST] },
      directory,
      config: buildCompanyConfig({ origin, site, callers, hasGit: repository !== undefined }, getToken),
      version: manifest.version,
      now: () => daysAgo(daysBehind).getTime(),
    }),
  )
  const replayAdminActions = scheduleAdminActions(mirror, (name) =>
    name.includes('/') ? issuer.jwt({ repository: name, sub: `repo:${name}` }) : getToken(name),
  )
  const runs = scheduleRuns(callers, days)
  for (const [done, { caller, age }] of runs.entries()) {
    if (done % 20 === 0) onProgress?.(`Running init: ${done} of ${runs.length} done`)
    daysBehind = age
    signal?.throwIfAborted()
    await simulateInit(mirror, caller, age, { headers: getAuthHeaders(caller) })
    // Reading the history records the traffic under the current hour.
    await requestAdmin(mirror, '/usage?limit=1')
    await replayAdminActions(1 - age / Math.max(days, 1))
  }
  await origin.publish({ ...OLD_ENOUGH, provider: 'hashicorp/dns', version: '3.4.3', archiveBytes: 6_400_000 * scale })
  const asJob = { headers: getAuthHeaders(callers[0] as CompanyCaller) }
  // This init fails without a rejected request, because the version that it needs is too new to be listed.
  await locateAsJob({ mirror, asJob }, 'hashicorp/aws', '6.22.0')
  await mirror.request((await site.publish('terraform', '1.13.5')).archive)
  if (repository !== undefined) {
    const { json } = await requestAdmin(mirror, '/warm', {
      method: 'POST',
      body: { modules: [{ source: repository }] },
    })
    await requestAdmin(mirror, `/jobs/${json.id}/events`)
  }
  const resources = opened.move()
  const tokens = { write: getToken('oncall'), read: getToken('auditor') }
  return { mirror, origin, asJob, tokens, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

/**
 * Gives the operator something to investigate: a bad signature, a damaged archive, a republished release and a
 * failing origin.
 */
export async function simulateIncidents(showcase: ShowcaseMirror): Promise<void> {
  const { origin, mirror, asJob } = showcase
  const listedKeys = [await createOriginSigningKey()]
  await origin.publish({ ...OLD_ENOUGH, provider: 'lumenfold/beacon', version: '0.9.3', listedKeys })
  await locateAsJob(showcase, 'lumenfold/beacon', '0.9.3')
  await origin.publish({ ...OLD_ENOUGH, provider: 'lumenfold/observability', version: '1.12.0' })
  origin.fault({ kind: 'archive', provider: 'lumenfold/observability' }, { wrongBytes: true })
  await locateAsJob(showcase, 'lumenfold/observability', '1.12.0')
  // The mirror breaks off the download.
  await mirror.archive('lumenfold/observability', '1.12.0', 'linux_amd64', asJob).catch(() => undefined)
  await origin.publish({ provider: 'brightwharf/dockyard', version: '2.4.1', platforms: COMPANY_PLATFORMS })
  await requestAdmin(mirror, '/refresh', {
    method: 'POST',
    body: { address: 'brightwharf/dockyard', version: '2.4.1' },
  })
  origin.fault({ host: VENDOR_HOST }, { status: 503 })
  await mirror.index(`${VENDOR_HOST}/lumenfold/waf`, asJob)
}

function locateAsJob({ mirror, asJob }: Pick<ShowcaseMirror, 'mirror' | 'asJob'>, provider: string, version: string) {
  return locateProvider(mirror, { address: `${REGISTRY_HOST}/${provider}`, version, platform: 'linux_amd64' }, asJob)
}

/**
 * How many days ago each `init` ran, oldest first. Every caller runs on the first day, the first caller runs last, and
 * weekends are quiet.
 */
function scheduleRuns(callers: readonly CompanyCaller[], days: number): { caller: CompanyCaller; age: number }[] {
  const ages: number[] = days > 0 ? callers.map(() => days) : []
  for (let age = days; age > 0; age -= daysAgo(age).getUTCDay() % 6 === 0 ? 0.6 : 0.26) ages.push(age)
  return [...ages, 0].map((age, index) => ({
    age,
    caller: callers[(ages.length - index) % callers.length] as CompanyCaller,
  }))
}
