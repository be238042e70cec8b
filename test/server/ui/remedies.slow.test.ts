import { chmod, writeFile } from 'node:fs/promises'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { getBlobFilePath, sha256, waitForH1Record } from '../../fixtures/cached-archive.ts'
import { GitTestbed, moveReleaseTag, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, requestModuleDownload } from '../../fixtures/module-client.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { createTokenConfig, getTestToken } from '../access/two-teams.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { findChromium, launchBrowser, openBrowserPage } from './browser.ts'

const LINUX = 'linux_amd64'
const VERSION = '1.0.0'
const ADMIN = { listen: { port: 0 }, tokens: { oncall: createTokenConfig('oncall', { role: 'write' }) } }

let testbed: GitTestbed
/** The operator works at `managed`, and clients use `serving`. Without a fleet, they are the same mirror. */
let managed: TestMirror
let serving: TestMirror
let page: Page

/** An incident that Overview reports, and its remedy. */
interface Incident {
  /** Its item is `acme/NAME`. */
  readonly name: string
  /** Causes the incident. Returns a client's request, and what it must get after the remedy. */
  readonly cause: (item: string) => Promise<{ request: () => Promise<unknown>; expected: unknown }>
  /** Starts on the page to which the alert leads. */
  readonly remedy: () => Promise<void>
}

const INCIDENTS: readonly Incident[] = [
  {
    name: 'moved-tag',
    async cause() {
      const repository = await testbed.publish('moved-tag')
      const clone = () => testbed.clone(serving, 'moved-tag', 'v1.0.0')
      await clone()
      await moveReleaseTag(repository)
      testbed.expire()
      expect(await clone()).toBe('# one')
      return { request: clone, expected: '# moved' }
    },
    remedy: () => refreshAndPress('Accept the move of v1.0.0'),
  },
  ...[false, true].flatMap((isPurged): Incident[] => [
    {
      name: `changed-${isPurged ? 'purged' : 'cached'}-provider`,
      async cause(item) {
        await cacheProvider(item)
        if (isPurged) await command('purge', `${REGISTRY_HOST}/${item}`, VERSION, '--yes')
        const digest = await publishProvider(item, 2_000)
        if (isPurged) await expect(downloadProvider(item)).resolves.not.toBe(digest)
        else await command('refresh', `${REGISTRY_HOST}/${item}`, VERSION)
        return { request: () => downloadProvider(item), expected: digest }
      },
      remedy: () => refreshAndPress('Replace the files'),
    },
    {
      name: `changed-${isPurged ? 'purged' : 'cached'}-module`,
      async cause(item) {
        const module = `${item}/aws`
        publishModuleFiles(testbed.origin, module, VERSION, { 'main.tf': '# one' })
        await fetchModuleFiles(serving, module, VERSION)
        if (isPurged) await command('purge', `${REGISTRY_HOST}/${module}`, VERSION, '--yes')
        publishModuleFiles(testbed.origin, module, VERSION, { 'main.tf': '# two' })
        if (isPurged) expect((await requestModuleDownload(serving, module, VERSION)).status).toBe(502)
        else await command('refresh', `${REGISTRY_HOST}/${module}`, VERSION)
        return { request: () => fetchModuleFiles(serving, module, VERSION), expected: { 'main.tf': '# two' } }
      },
      remedy: () => refreshAndPress('Replace the files'),
    },
  ]),
  {
    name: 'repaired-provider',
    async cause(item) {
      const { origin } = testbed
      const key = await createOriginSigningKey()
      await origin.publish({ provider: item, version: VERSION, key, listedKeys: [origin.key], platforms: [LINUX] })
      expect((await serving.version(item, VERSION)).json().code).toBe('SIGNATURE_INVALID')
      const digest = await publishProvider(item)
      return { request: () => downloadProvider(item), expected: digest }
    },
    remedy: () => act('Refresh', /^Refreshed/),
  },
]

describe.runIf(findChromium() !== undefined && hasPrograms('git'))('remedies in a browser', { timeout: 90_000 }, () => {
  const openFleet = useFleetS3Server('memory')
  let browser: Browser

  beforeAll(async () => {
    browser = await launchBrowser()
  }, 120_000)
  afterAll(() => browser?.close())

  describe.each(['one mirror', 'two replicas'])('at %s', (setup) => {
    const opened = new AsyncDisposableStack()

    beforeAll(async () => {
      testbed = opened.use(await GitTestbed.open())
      const options = testbed.options({ admin: ADMIN })
      const fleet = setup === 'one mirror' ? undefined : opened.use(await openFleet())
      managed = fleet ? await fleet.start(options) : opened.use(await startMirror(options))
      serving = fleet ? await fleet.start(options) : managed
      page = opened.use(await openBrowserPage(browser, managed.adminUrl)).page
      await signIn()
    }, 120_000)
    afterAll(() => opened.disposeAsync())

    test.each(INCIDENTS)('following the alert about $name ends it', async ({ name, cause, remedy }) => {
      const { request, expected } = await cause(`acme/${name}`)
      const alert = page.locator('.concerns li', { hasText: name })
      const countAlerts = async (at: TestMirror) => {
        // Makes the replica share its history now.
        await requestAdmin(serving, '/usage')
        await visit('', at)
        return await alert.count()
      }
      await expect.poll(() => countAlerts(managed)).toBe(1)
      await alert.getByRole('link').click()
      await remedy()
      await expect.poll(request).toEqual(expected)
      for (const at of new Set([managed, serving])) await expect.poll(() => countAlerts(at)).toBe(0)
    })

    test('Pin protects a version from a purge, until Unpin, and Purge makes clients fetch it again', async () => {
      const item = `${REGISTRY_HOST}/acme/pinned`
      await cacheProvider(item)
      await visitCachedItem(item)
      await act('Pin', /^Pinned/)
      await command('purge', item, VERSION, '--yes')
      expect(await reachesOrigin(item)).toBe(false)
      await command('warm', `${item}@${VERSION}`, '--platform', LINUX, '--pin', 'nightly')

      await page.getByRole('link', { name: 'Back to the item' }).click()
      await act('Unpin', /^Unpinned/)
      await page.reload()
      await page.getByText('Nothing was done again').waitFor()
      expect((await requestAdmin(managed, '/audit?action=unpin')).json.items).toHaveLength(1)
      expect((await requestAdmin(serving, '/pins')).json.items).toEqual([])

      await page.getByRole('link', { name: 'Back to the item' }).click()
      await act('Purge', /^Purged/)
      await expect.poll(() => reachesOrigin(item)).toBe(true)
    })

    test('Verify repairs a damaged file', async () => {
      const item = `${REGISTRY_HOST}/acme/damaged`
      const digest = await cacheProvider(item)
      // Either replica may run the job, and checks only its own copy.
      for (const at of new Set([managed, serving])) await downloadProvider(item, at)
      for (const at of new Set([managed, serving])) {
        await waitForH1Record(at, digest)
        await chmod(getBlobFilePath(at, digest), 0o644)
        await writeFile(getBlobFilePath(at, digest), 'damaged', { flag: 'r+' })
      }
      await visitCachedItem(item)
      await act('Verify', /verif/i)
      await expect.poll(() => page.locator('main').textContent()).toMatch(/Succeeded.*fetched again/s)
      expect(await downloadProvider(item)).toBe(digest)
    })

    test('a form that is sent without a session does nothing, and signing in leads back to it', async () => {
      const item = `${REGISTRY_HOST}/acme/late`
      await cacheProvider(item)
      await visitCachedItem(item)
      await page.getByRole('link', { name: 'Purge…' }).click()
      await page.context().clearCookies()
      await page.getByRole('button', { name: /^Purge/ }).click()
      await page.getByRole('alert').getByText('Nothing was done').waitFor()
      expect(await reachesOrigin(item)).toBe(false)
      await signIn()
      await page.getByRole('button', { name: /^Purge/ }).click()
      await expect.poll(() => reachesOrigin(item)).toBe(true)
    })

    test("a job's page says when it is out of date, and signing in leads back to it", async () => {
      await publishProvider('acme/slow')
      using _ = testbed.origin.fault({ kind: 'archive' }, { hang: true })
      const body = { providers: [{ source: `${REGISTRY_HOST}/acme/slow` }], platforms: [LINUX] }
      const { id } = (await requestAdmin(managed, '/warm', { method: 'POST', body })).json
      await visit(`job?id=${id}`)
      await page.context().setOffline(true)
      await page.getByRole('alert').getByText('It keeps trying').waitFor()
      await page.context().clearCookies()
      await page.context().setOffline(false)
      await page.getByRole('alert').getByRole('link', { name: 'Sign in again' }).click()
      await signIn()
      expect(page.url()).toContain(`job?id=${id}`)
      await page.getByRole('button', { name: 'Cancel' }).click()
      await page.getByText('Cancelled').first().waitFor()
    })
  })
})

async function signIn(): Promise<void> {
  await page.getByLabel('Admin token').fill(getTestToken('oncall'))
  await page.keyboard.press('Enter')
  await page.getByText('Signed in as').waitFor()
}

async function visit(path: string, at = managed): Promise<void> {
  await page.goto(`${at.adminUrl}console/${path}`)
}

/** The list of cached items can be a few seconds old. */
async function visitCachedItem(item: string): Promise<void> {
  const offersVerify = async () => {
    await visit(`item?${new URLSearchParams({ q: `${item} ${VERSION}` })}`)
    return await page.getByRole('link', { name: 'Verify…' }).isVisible()
  }
  await expect.poll(offersVerify).toBe(true)
}

/** Opens the preview of an action on an item's page, confirms it, and waits for the heading of the result. */
async function act(action: string, result: RegExp): Promise<void> {
  await page.getByRole('link', { name: `${action}…`, exact: true }).click()
  await page.getByRole('button', { name: new RegExp(`^${action}`) }).click()
  await page.getByRole('heading', { level: 1, name: result }).waitFor()
}

async function refreshAndPress(button: string): Promise<void> {
  await act('Refresh', /^Refreshed|was not replaced/)
  await page.getByRole('button', { name: button }).click()
  await page.getByText(/were replaced|Accepted the move/).waitFor()
}

/** Runs a command at the mirror that clients use. It may fail, but not because of its arguments. */
async function command(...args: string[]): Promise<void> {
  const { code, stderr } = await runAdminCommand(serving, ...args)
  expect(code, stderr).toBeLessThan(2)
}

/** Returns the digest of the archive. */
async function publishProvider(provider: string, archiveBytes = 1_000): Promise<string> {
  const release = await testbed.origin.publish({ provider, version: VERSION, platforms: [LINUX], archiveBytes })
  return release.package(LINUX).sha256
}

async function cacheProvider(provider: string): Promise<string> {
  const digest = await publishProvider(provider)
  expect(await downloadProvider(provider)).toBe(digest)
  return digest
}

/** Returns the digest of what a client receives, or the error. */
function downloadProvider(provider: string, at = serving): Promise<string> {
  return at.archive(provider, VERSION, LINUX).then(({ body }) => sha256(body), String)
}

/** Downloads a provider as a client. True if the mirror had to fetch the archive. */
async function reachesOrigin(provider: string): Promise<boolean> {
  const before = testbed.origin.requests.length
  await downloadProvider(provider)
  return testbed.origin.requests.slice(before).some(({ kind }) => kind === 'archive')
}
