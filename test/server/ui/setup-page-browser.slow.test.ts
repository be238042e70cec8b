import type { Browser, Locator, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { takeTurns } from '../../repetitions.ts'
import { createIdentityConfig } from '../access/issuer.ts'
import { getTestToken, RED_TEAM_REGISTRY_HOST, twoTeamsConfig } from '../access/two-teams.ts'
import { findChromium, launchBrowser, openBrowserPage } from './browser.ts'
import { findLowContrastText } from './contrast.ts'
import { extractCodeBlocks } from './page-text.ts'

const PHONE = { width: 360, height: 740 }
const DESKTOP = { width: 1280, height: 800 }
const COLOR_SCHEMES = ['light', 'dark'] as const
const SETTINGS = COLOR_SCHEMES.flatMap((colorScheme) =>
  takeTurns([PHONE, DESKTOP], colorScheme, COLOR_SCHEMES).map((viewport) => ({ colorScheme, viewport })),
)

describe.skipIf(findChromium() === undefined)('the setup page in a real browser', () => {
  let origin: TestOrigin
  let mirror: TestMirror
  let browser: Browser

  beforeAll(async () => {
    origin = await startOrigin()
    mirror = await startMirror({ origin })
    browser = await launchBrowser()
  })
  afterAll(async () => {
    await browser?.close()
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
  })

  test.each(SETTINGS)(
    'loads without errors, low contrast or overflow: $colorScheme, $viewport.width pixels',
    async (setting) => {
      await using opened = await openBrowserPage(browser, mirror.url, setting)
      const { page, problems } = opened
      await expandAll(page)
      for (const radio of await listSetups(page)) {
        await radio.check()
        const { texts, low } = await findLowContrastText(page, 4.5)
        expect(low).toEqual([])
        expect(texts).toBeGreaterThan(40)
        expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(setting.viewport.width)
      }
      expect(problems).toEqual([])
    },
  )

  test.each(['refuse', 'public'])('the password dialog signs a visitor in (anonymous: %s)', async (anonymous) => {
    const config = twoTeamsConfig({ anonymous, identities: [createIdentityConfig(origin)] })
    await using guarded = await startMirror({ origin, config })
    // The browser sends these instead of showing its dialog, but only for a challenge that it understands.
    const httpCredentials = { username: 'anybody', password: getTestToken('red') }
    await using opened = await openBrowserPage(browser, guarded.url, { httpCredentials, viewport: PHONE })
    const { page, problems } = opened
    if (anonymous === 'public') {
      expect(await page.content()).not.toContain(RED_TEAM_REGISTRY_HOST)
      await page.getByRole('link', { name: 'Sign in' }).click()
    }
    await page.getByText('Signed in as red').waitFor()
    await page.getByText('CI jobs', { exact: true }).click()
    for (const name of ['GitLab CI', 'Its own JWT']) await page.getByRole('radio', { name }).check()
    const jobs = await page.locator('[data-job]:visible').allInnerTexts()
    expect(jobs).toEqual([expect.stringMatching(/id_tokens.*terraform init/s)])
    expect(await page.content()).toContain(RED_TEAM_REGISTRY_HOST)
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(PHONE.width)
    expect(problems).toEqual([])
  })

  test('every copy button copies its code block exactly, and shows a confirmation', async () => {
    const permissions = ['clipboard-read', 'clipboard-write']
    await using opened = await openBrowserPage(browser, mirror.url, { viewport: DESKTOP, permissions })
    const { page, problems } = opened
    await page.evaluate(LISTEN)
    const expected = extractCodeBlocks(await page.content()).map(({ code }) => code)
    const copied = new Set<string>()
    await expandAll(page)
    for (const radio of await listSetups(page)) {
      await radio.check()
      for (const figure of await page.locator('figure.code:visible').all()) {
        const code = (await figure.locator('code').textContent()) ?? ''
        if (copied.has(code)) continue
        await figure.getByRole('button').click()
        await expect.poll(() => page.evaluate('navigator.clipboard.readText()')).toBe(code)
        copied.add(code)
      }
    }
    await expect
      .poll(() => page.evaluate('said'))
      .toEqual(expect.arrayContaining(['Copied to the clipboard.', 'Copied']))
    // The loop does not try every combination of radio buttons, so it reaches only some of the blocks.
    expect(expected).toEqual(expect.arrayContaining([...copied]))
    expect(copied.size).toBeGreaterThan(10)
    expect(problems).toEqual([])
  })

  test('the copy button falls back to selecting the text if the clipboard API fails', async () => {
    await using opened = await openBrowserPage(browser, mirror.url, { viewport: DESKTOP })
    const { page } = opened
    await page.evaluate('navigator.clipboard.writeText = () => Promise.reject(new Error("closed"))')
    await page.evaluate(LISTEN)
    const figure = page.locator('figure.code:visible').first()
    await figure.getByRole('button').click()
    await expect.poll(() => page.evaluate('said')).toContain('Copied to the clipboard.')
    const selected = String(await page.evaluate('getSelection().toString()'))
    expect(selected.trimEnd()).toBe((await figure.locator('code').textContent())?.trimEnd())
  })

  test('without JavaScript, the page shows the steps of one setup at a time, and no copy buttons', async () => {
    await using opened = await openBrowserPage(browser, mirror.url, { viewport: DESKTOP, javaScriptEnabled: false })
    const { page } = opened
    expect(await page.getByRole('button').count()).toBe(0)
    await page.getByRole('radio', { name: 'OpenTofu' }).check()
    for (const [name, ...steps] of [
      ['sidecar', 'Install Terramirror', 'Start the sidecar'],
      ['exec', 'Install Terramirror'],
      ['host blocks', 'Trust it on your machine', 'Add the host blocks'],
      ['network_mirror', 'Trust it on your machine', 'Add the mirror'],
    ] as const) {
      await page.getByRole('radio', { name }).check()
      expect(await page.locator('ol h2:visible').allTextContents()).toEqual(['Get the CA', ...steps, 'Run init'])
      expect(await page.locator('pre:visible', { hasText: ' init' }).textContent()).toContain('tofu')
    }
    await page.getByRole('radio', { name: 'macOS' }).check()
    expect(await page.locator('figure.code:visible', { hasText: 'add-trusted-cert' }).count()).toBe(1)
  })

  test('the keyboard reaches every control in page order, with visible focus', async () => {
    await using opened = await openBrowserPage(browser, mirror.url, { viewport: DESKTOP })
    const { page } = opened
    const controls = await page.evaluate<string[]>(CONTROLS)
    const reached: string[] = []
    for (let presses = 0; presses < controls.length; presses += 1) {
      await page.keyboard.press('Tab')
      const { control, outlined } = await page.evaluate<{ control: string; outlined: boolean }>(FOCUSED)
      expect(outlined, control).toBe(true)
      reached.push(control)
    }
    expect(reached).toEqual(controls)
    expect(controls.length).toBeGreaterThan(20)
    await choosesByArrowKeys(page)
  })

  async function choosesByArrowKeys(page: Page): Promise<void> {
    await page.getByRole('radio', { name: 'Terraform', exact: true }).focus()
    await page.keyboard.press('ArrowRight')
    expect(await page.getByRole('radio', { name: 'OpenTofu' }).isChecked()).toBe(true)
    await page.keyboard.press('Shift+Tab')
    await page.keyboard.press('ArrowDown')
    expect(await page.getByRole('heading', { name: 'Add the host blocks' }).isVisible()).toBe(true)
  }

  test('the setup page has landmarks and unique labels for screen readers', async () => {
    await using opened = await openBrowserPage(browser, mirror.url, { viewport: PHONE })
    const { page } = opened
    for (const name of ['Choose a setup', 'More']) {
      expect(await page.getByRole('region', { name }).getByRole('heading', { name }).count(), name).toBe(1)
    }
    for (const name of ['Your client', 'What you want', 'Your system']) {
      expect(await page.getByRole('group', { name }).getByRole('radio').count(), name).toBeGreaterThan(1)
    }
    for (const role of ['banner', 'main', 'contentinfo'] as const) {
      expect(await page.getByRole(role).count(), role).toBe(1)
    }
    expect(await page.getByRole('navigation', { name: 'Main' }).count()).toBe(1)
    const names = await page
      .getByRole('button')
      .evaluateAll((all) => all.map((each) => each.getAttribute('aria-label')))
    expect(new Set(names).size).toBe(names.length)
  })

  test('has no transitions or smooth scrolling if the user prefers reduced motion', async () => {
    await using opened = await openBrowserPage(browser, mirror.url, { reducedMotion: 'reduce' })
    const moving = `[...document.querySelectorAll('*')].filter((each) => /[1-9]/.test(getComputedStyle(each).transitionDuration)).length`
    expect(await opened.page.evaluate(moving)).toBe(0)
    expect(await opened.page.evaluate(`getComputedStyle(document.documentElement).scrollBehavior`)).toBe('auto')
  })

  test('a wrong path shows the correct base URL, and configurations that use it', async () => {
    await using opened = await openBrowserPage(browser, `${mirror.baseUrl}secret-token/x`, { viewport: PHONE })
    const { page, problems } = opened
    expect(await page.getByRole('alert').textContent()).toContain(mirror.baseUrl)
    expect(await page.content()).not.toContain('secret-token')
    expect(await page.locator('[data-client] pre:visible').first().textContent()).toContain(`"${mirror.baseUrl}"`)
    // The browser itself logs the 404.
    expect(problems).toEqual([expect.stringContaining('404')])
  })
})

function listSetups(page: Page): Promise<Locator[]> {
  return page.getByRole('group', { name: 'What you want' }).getByRole('radio').all()
}

async function expandAll(page: Page): Promise<void> {
  await page.evaluate(`for (const each of document.querySelectorAll('details')) each.open = true`)
}

/** Runs in the browser: records status messages in `said`, because the page clears them after a while. */
const LISTEN = `globalThis.said = []
new MutationObserver((changes) => said.push(...changes.map(({ target }) => target.textContent)))
  .observe(document.body, { childList: true, subtree: true })`

/** Run in the browser: these list the controls in page order, with only the checked radio button of each group. */
const NAME = `(each) => each.tagName + ' ' + (each.getAttribute('aria-label') ?? each.id) + ' ' + (each.getAttribute('href') ?? '')`
const CONTROLS = `[...document.querySelectorAll('a, button, summary, input:checked, [tabindex="0"]')]
  .filter((each) => each.checkVisibility()).map(${NAME})`
const FOCUSED = `(() => {
  const focused = document.activeElement
  const drawn = focused.matches('.choice input') ? focused.nextElementSibling : focused
  const { outlineStyle, outlineWidth } = getComputedStyle(drawn)
  return { control: (${NAME})(focused), outlined: outlineStyle !== 'none' && outlineWidth !== '0px' }
})()`
