import { expect } from 'vitest'
import { ExplainResult } from '../../../../src/admin-api/explain.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror, type TestMirrorOptions } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { CHANGING_RELEASES, CHANGING_VERSION, Publisher, type Release } from './releases.ts'
import type { Scenario } from './scenario.ts'
import { PIN_SET } from './warm.ts'

const MINUTE_MS = 60_000
/** Above this part of `maxSize`, the mirror evicts in the background. */
const HIGH_WATER_MARK = 0.95

export type OnlineSite = Awaited<ReturnType<typeof openOnlineSite>>

/** Starts the origins, the mirror that warms, and its parent if it has one. `opened` owns them. */
export async function openOnlineSite(scenario: Scenario, opened: AsyncDisposableStack) {
  const testbed = opened.use(await GitTestbed.open())
  const publisher = await Publisher.open(testbed, scenario.nestedCalls)
  const parent = scenario.events.includes('parent') ? opened.use(await testbed.start()) : undefined
  const options = { ...testbed.options(), ...(parent && createChildOptions(parent)) }
  const mirror = opened.use(await startMirror(options))
  return { scenario, testbed, publisher, parent, mirror, config: options.config }
}

function createChildOptions({ url, caPem }: TestMirror) {
  const config: TestMirrorOptions['config'] = {
    parent: { url, caFile: './origin-ca.pem' },
    origins: { [REGISTRY_HOST]: {} },
    git: { [REGISTRY_HOST]: { include: ['git/acme/*'] } },
    upstream: { retries: 0 },
  }
  return { origin: { hosts: [], address: '', caPem, isPrompt: true }, config }
}

/** What happens between the two warms. An outage lasts until `endOutage`. */
export async function playEvents(site: OnlineSite): Promise<void> {
  const { testbed, publisher } = site
  const { events, minutesBetweenWarms, failingRequests } = site.scenario
  if (events.includes('small cache')) await shrinkCache(site)
  if (events.includes('moved tag')) await publisher.tagNewCommit(CHANGING_VERSION)
  if (events.includes('republished version')) await publisher.publishArchives(CHANGING_VERSION)
  if (events.includes('moved tag') || events.includes('republished version')) await refreshCachedReleases(site)
  if (events.includes('release')) await publisher.release('1.2.0')
  testbed.expire(minutesBetweenWarms * MINUTE_MS)
  if (events.includes('outage')) testbed.origin.fault(failingRequests, { status: 503 })
}

export function endOutage({ testbed }: OnlineSite): void {
  testbed.origin.reset()
  testbed.expire(10 * MINUTE_MS)
}

async function shrinkCache({ mirror, config, scenario }: OnlineSite): Promise<void> {
  await expect.poll(async () => (await readDisk(mirror)).used).not.toBeNull()
  const maxSize = Math.round((await readDisk(mirror)).used / scenario.cacheFill)
  await mirror.reload({ ...config, archives: { maxSize: `${maxSize}B` } })
  await mirror.restart()
}

async function refreshCachedReleases({ mirror, parent, scenario }: OnlineSite): Promise<void> {
  for (const release of CHANGING_RELEASES) {
    if ((await explain(mirror, release)).includes('missing')) continue
    if (parent && scenario.isChangeAcceptedByParent)
      await requestAdmin(parent, '/refresh', { method: 'POST', body: { ...release, accept: true } })
    if (scenario.isChangeChecked) await requestAdmin(mirror, '/refresh', { method: 'POST', body: release })
  }
}

/** The releases that `explain` reports as changed. */
export async function listChangedReleases({ mirror }: OnlineSite): Promise<Release[]> {
  const changed: Release[] = []
  for (const release of CHANGING_RELEASES) {
    if ((await explain(mirror, release)).includes('changed')) changed.push(release)
  }
  return changed
}

/** Returns the verdicts. */
async function explain(mirror: TestMirror, release: Release) {
  const { json } = await requestAdmin(mirror, `/explain?${new URLSearchParams({ ...release })}`)
  return ExplainResult.parse(json).findings.map(({ verdict }) => verdict)
}

/** Transfers the pin set, or else whatever a due trim leaves of the cache. */
export async function transfer({ testbed, mirror, scenario }: OnlineSite, sealed: TestMirror): Promise<void> {
  if (!scenario.isPinned) await expect.poll(() => isTrimDue(mirror)).toBe(false)
  const file = testbed.newPath()
  const exported = await runAdminCommand(mirror, 'export', file, ...(scenario.isPinned ? ['--pins', PIN_SET] : []))
  expect(exported.code, exported.stderr).toBe(0)
  const imported = await runAdminCommand(sealed, 'import', file)
  expect(imported.code, imported.stderr).toBe(0)
}

async function isTrimDue(mirror: TestMirror): Promise<boolean> {
  const { used, maxSize } = await readDisk(mirror)
  return maxSize !== null && (used === null || used > HIGH_WATER_MARK * maxSize)
}

async function readDisk(mirror: TestMirror) {
  return (await requestAdmin(mirror, '/stats')).json.disk
}
