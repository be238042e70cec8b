import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import axe from 'axe-core'
import type { Browser, BrowserContextOptions } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type ShowcaseMirror, simulateIncidents, startShowcaseMirror } from '../../../demo/showcase.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { createWorkspace, networkMirrorConfig, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { findChromium, launchBrowser, openBrowserPage } from './browser.ts'
import { signInToConsole } from './console-client.ts'
import { findLayoutFaults } from './layout-faults.ts'
import { crawlPages } from './page-crawler.ts'

describe.skipIf(findChromium() === undefined)('user journeys in a real browser', { timeout: 240_000 }, () => {
  let showcase: ShowcaseMirror
  let browser: Browser
  let demoOverview: string

  beforeAll(async () => {
    ;[showcase, browser] = await Promise.all([startShowcaseMirror('small'), launchBrowser()])
    await simulateIncidents(showcase)
    demoOverview = (await (await signInToConsole(showcase.mirror, showcase.tokens.read)).open('')).html
    // After a failed init, exec asks the mirror why, which puts these on the wanted list.
    for (const requirement of [
      'hashicorp/random?version=3.9.0&platform=linux_amd64',
      'terraform-aws-modules/vpc/aws?version=7.0.0',
    ])
      await showcase.mirror.request(`/v1/client/explain/registry.terraform.io/${requirement}`, showcase.asJob)
    // Keeps the provider in the catalog after its other version is purged.
    await showcase.mirror.archive('hashicorp/aws', '6.21.0', 'linux_amd64')
  }, 240_000)
  afterAll(async () => {
    await browser?.close()
    await showcase?.[Symbol.asyncDispose]()
  })

  async function openConsole(path: string, options?: BrowserContextOptions) {
    const opened = await openBrowserPage(browser, `${showcase.mirror.adminUrl}${path}`, options)
    await opened.page.getByLabel('Admin token').fill(showcase.tokens.write)
    await opened.page.keyboard.press('Enter')
    await opened.page.getByText('Signed in as').waitFor()
    return opened
  }

  test.runIf(terraformAvailable())('a user finds a provider, copies its snippet, and installs it', async () => {
    const { mirror } = showcase
    await using opened = await openBrowserPage(browser, mirror.baseUrl, {
      permissions: ['clipboard-read', 'clipboard-write'],
    })
    const { page, problems } = opened
    await page.getByRole('searchbox').fill('random')
    await page.keyboard.press('Enter')
    await page.waitForURL(/q=random/)
    await page.getByRole('link', { name: 'random' }).click()
    await page.getByRole('button', { name: 'Copy' }).click()
    await page.getByText('Copied to the clipboard.').waitFor()
    await using workspace = await createWorkspace({
      providers: {},
      cliConfig: networkMirrorConfig(mirror.baseUrl),
      caPem: mirror.caPem,
    })
    await writeFile(join(workspace.dir, 'main.tf'), await page.evaluate<string>('navigator.clipboard.readText()'))
    const { code, output } = await workspace.run(['init'])
    expect(code, output).toBe(0)
    expect([await workspace.installed(), problems]).toEqual([[expect.stringContaining('hashicorp/random/3.8.1/')], []])
  })

  test('invalid nesting cannot move the text of a README out of its container', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin, config: { page: { catalog: 'all' } } })
    const nestings = ['<li><div><li></li></div></li>', '<table><div><tr></tr></div></table>']
    const readme = `${nestings.join('').repeat(5)}<p>Run this command</p>`
    publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '', 'README.md': readme })
    await fetchModuleFiles(mirror, 'acme/net/aws', '1.0.0')
    await using opened = await openBrowserPage(browser, `${mirror.url}browse/modules/${REGISTRY_HOST}/acme/net/aws`)
    const text = await opened.page.locator('.prose').textContent()
    expect(text?.trim()).toBe('Run this command')
  })

  test('a user on a phone finds a setting in the manual, and reads it without scrolling sideways', async () => {
    const phone = { javaScriptEnabled: false, viewport: { width: 320, height: 700 } }
    await using opened = await openBrowserPage(browser, `${showcase.mirror.url}README.md`, phone)
    const { page } = opened
    await page.getByRole('searchbox').fill('dataDir')
    await page.keyboard.press('Enter')
    await page.locator('.results a[href*="configuration.md"]').first().click()
    await page.waitForURL(/configuration/)
    const rightEdges = `[...document.querySelectorAll('td')].map((cell) => cell.getBoundingClientRect().right)`
    expect(Math.max(...(await page.evaluate<number[]>(rightEdges)))).toBeLessThanOrEqual(320)
  })

  test('an operator goes from the console to the manual, and copies a command', async () => {
    await using opened = await openConsole('', { permissions: ['clipboard-read', 'clipboard-write'] })
    const { page, problems } = opened
    await page.getByRole('link', { name: 'Manual' }).click()
    await page.locator('a[href="quick-start.md"]').first().click()
    await page.getByRole('button', { name: 'Copy: Shell' }).first().click()
    await page.getByText('Copied to the clipboard.').waitFor()
    const source = await readFile(new URL('../../../docs/quick-start.md', import.meta.url), 'utf8')
    expect(await page.evaluate('navigator.clipboard.readText()')).toBe(/```sh\n(.*?)```/s.exec(source)?.[1])
    expect(problems.filter((problem) => !problem.includes('401'))).toEqual([])
  })

  test('an operator starts a warm job, and watches it finish without reloading', async () => {
    await using opened = await openConsole('console/jobs')
    const { page, problems } = opened
    await page.getByLabel('Paste a lock file').fill('hashicorp/dns 3.4.3')
    await page.getByRole('button', { name: 'See what it would fetch' }).click()
    // Under the origin's rate limit, the job waits and tries again.
    const limit = showcase.origin.fault(
      { kind: 'archive', provider: 'hashicorp/dns' },
      { status: 429, headers: { 'retry-after': '1' } },
    )
    await page.getByRole('button', { name: 'Fetch 1 item' }).click()
    await page.getByText('0 of 1 item').waitFor()
    limit.clear()
    await page.getByRole('status').getByText('The job has ended.').waitFor()
    expect(await page.locator('main').textContent()).toMatch(/Succeeded.*hashicorp\/dns 3\.4\.3 linux_amd64.*Fetched/s)
    expect(problems.filter((problem) => !problem.includes('401'))).toEqual([])
  })

  test('the demo has only rejections that a plain init causes', async () => {
    const { open } = await signInToConsole(showcase.mirror, showcase.tokens.read)
    const codes = demoOverview.match(/(?<=<code>)[A-Z]+_[A-Z_]+(?=<)/g)
    expect(codes?.sort()).toEqual(['CHECKSUM_MISMATCH', 'RELEASE_CHANGED', 'SIGNATURE_INVALID', 'UPSTREAM_STATUS'])
    expect((await open('caller?name=acme/payments')).text).toMatch(/Hidden from this caller: 6\.22\.0/)
  })

  test('a double click sends a form once', async () => {
    await using opened = await openConsole('console/pin?q=hashicorp/random+3.8.1')
    const { page } = opened
    // The page stays, as it does while a response is on its way.
    await page.evaluate(`sent = 0; addEventListener('submit', (event) => { sent++; event.preventDefault() })`)
    await page.getByRole('button', { name: 'Pin' }).dblclick()
    expect(await page.evaluate('sent')).toBe(1)
  })

  test('an operator follows a rejection to its explanation', async () => {
    await using opened = await openConsole('')
    const { page } = opened
    await page.getByRole('region', { name: 'Rejected requests' }).getByRole('link', { name: 'beacon' }).click()
    expect(await page.getByRole('region', { name: 'Why' }).textContent()).toMatch(
      /Was it verified\?.*SIGNATURE_INVALID/s,
    )
    expect(await page.getByRole('region', { name: 'Rejected requests' }).textContent()).toContain('acme/payments')
  })

  test.runIf(terraformAvailable())('an operator pastes the output of a failed init, and finds why', async () => {
    const { baseUrl, caPem } = showcase.mirror
    const providers = { beacon: { source: 'registry.terraform.io/lumenfold/beacon', version: '0.9.3' } }
    await using workspace = await createWorkspace({ providers, cliConfig: networkMirrorConfig(baseUrl), caPem })
    const { stdout, stderr } = await workspace.run(['init'])
    await using opened = await openConsole('', { permissions: ['clipboard-read', 'clipboard-write'] })
    const { page } = opened
    await page.evaluate(`navigator.clipboard.writeText(${JSON.stringify(stdout + stderr)})`)
    await page.getByRole('searchbox').press('Control+V')
    await page.keyboard.press('Enter')
    await page.waitForURL(/search/)
    const rows = page.getByRole('region', { name: 'Cause' }).locator('tbody tr')
    expect(await rows.allTextContents()).toEqual([expect.stringMatching(/beacon 0\.9\.3.*SIGNATURE_INVALID/s)])
  })

  test('an operator purges a version after confirming it, without JavaScript', async () => {
    const cached = async () => (await requestAdmin(showcase.mirror, '/packages?version=5.100.0')).json.items.length
    await using opened = await openConsole('console/item?q=hashicorp/aws+5.100.0', { javaScriptEnabled: false })
    const { page } = opened
    await page.getByRole('link', { name: 'Purge' }).click()
    await page.getByRole('heading', { name: 'Purge hashicorp/aws 5.100.0?' }).waitFor()
    expect(await cached()).toBeGreaterThan(0)
    await page.getByRole('button', { name: /^Purge \d/ }).click()
    await page.getByRole('heading', { name: 'Purged' }).waitFor()
    expect(await cached()).toBe(0)
  })

  test('the demo fills every list of the console but Wanted', async () => {
    const kinds = ['provider', 'module', 'program', ...(hasPrograms('git') ? ['repository'] : [])]
    const lists = ['usage', 'jobs', 'pins', 'identities', 'tokens', 'audit']
    const { open } = await signInToConsole(showcase.mirror, showcase.tokens.read)
    for (const path of [...lists, ...kinds.map((kind) => `items?kind=${kind}`)])
      expect((await open(path)).html, path).toContain('<th scope="row"')
  })

  test('no page scrolls sideways or squeezes a column of text, from a phone to a large monitor', async () => {
    const { url, adminUrl } = showcase.mirror
    await using opened = await openConsole('')
    const starts = [
      url,
      `${url}browse/modules/registry.terraform.io/terraform-aws-modules/vpc/aws`,
      `${adminUrl}console/`,
      `${adminUrl}console/search?q=acme`,
    ]
    const visited: string[] = []
    for await (const address of crawlPages(opened.page, starts)) {
      visited.push(address)
      expect.soft(await findLayoutFaults(opened.page), address).toEqual([])
    }
    for (const part of ['/console/tokens', '/console/purge?', '/browse/providers/', '/docs/configuration.md'])
      expect(visited.join(' ')).toContain(part)
  })

  test('an operator dismisses a wanted entry, and finds that in the audit log, without JavaScript', async () => {
    await using opened = await openConsole('console/wanted', { javaScriptEnabled: false })
    const { page } = opened
    await page.getByRole('button', { name: /^Dismiss .*random/ }).click()
    await page.getByText('1 item', { exact: true }).waitFor()
    expect(await page.getByRole('rowheader').allTextContents()).toEqual([expect.stringContaining('vpc/aws')])
    await page.getByRole('link', { name: 'Audit' }).click()
    await page.getByLabel('Target').fill('random 3.9.0')
    await page.getByLabel('Action').fill('clear')
    await page.getByLabel('Result').selectOption('Done')
    await page.getByLabel('From').fill('2020-01-01')
    await page.getByRole('button', { name: 'Filter' }).click()
    await page.waitForURL(/since=2020/)
    expect(await page.locator('tbody tr').allTextContents()).toEqual([expect.stringMatching(/oncall.*clearWanted/s)])
  })

  test('an auditor follows a token to its policy, and downloads the usage of one provider, without JavaScript', async () => {
    await using opened = await openConsole('console/tokens', { javaScriptEnabled: false })
    const { page } = opened
    await page.getByRole('row', { name: 'old-jenkins' }).getByRole('link').click()
    expect(await page.locator(':target').textContent()).toContain('token old-jenkins')
    await page.getByRole('link', { name: 'Usage' }).click()
    await page.getByRole('link', { name: 'By version' }).click()
    await page.getByLabel('Provider, module or repository').fill('dockyard')
    await page.keyboard.press('Enter')
    await page.waitForURL(/group=version&address=dockyard/)
    const [download] = await Promise.all([page.waitForEvent('download'), page.getByText('Download as CSV').click()])
    expect(await readFile(await download.path(), 'utf8')).toMatch(/^"address".*\r\n.*dockyard.*acme\/payments.*\r\n$/)
  })

  test.each([
    { colorScheme: 'light', viewport: { width: 320, height: 700 } },
    { colorScheme: 'dark', viewport: { width: 1440, height: 900 } },
  ] as const)(
    'every kind of page fits the viewport and passes axe: $colorScheme, $viewport.width pixels',
    async (setting) => {
      const { url, adminUrl } = showcase.mirror
      const [{ id }] = (await requestAdmin(showcase.mirror, '/jobs')).json.items
      const catalog = [
        'providers',
        'providers/registry.terraform.io/hashicorp/aws',
        'modules/registry.terraform.io/terraform-aws-modules/vpc/aws',
      ]
      const operators = [
        '',
        'items',
        'usage',
        'jobs',
        `job?id=${id}`,
        'search?q=acme',
        ...['usage?group=version', 'wanted', 'pins', 'pin-set?name=production'],
        ...['policies', 'identities', 'tokens', 'audit', 'item?q=hashicorp/aws+6.22.0'],
        'caller?name=acme/payments',
        'item?q=brightwharf/dockyard+2.4.1',
        `purge?q=${'a'.repeat(64)}/${'b'.repeat(64)}`,
      ]
      const manual = ['docs/', 'docs/?q=NOT_CACHED', 'docs/policies.md']
      const pages = ['', ...manual, ...catalog.map((path) => `browse/${path}`)].map((path) => url + path)
      await using opened = await openConsole('', setting)
      const { page, problems } = opened
      for (const address of [...pages, ...operators.map((path) => `${adminUrl}console/${path}`)]) {
        await page.goto(address)
        const found = await page.evaluate(
          `${axe.source};axe.run({ preload: false, resultTypes: ['violations'] }).then((result) => result.violations.map(({ id, nodes }) => id + nodes[0].html))`,
        )
        expect
          .soft([found, await page.evaluate('document.documentElement.scrollWidth')], address)
          .toEqual([[], setting.viewport.width])
      }
      expect(problems.filter((problem) => !problem.includes('401'))).toEqual([])
    },
  )
})
