import { accessSync, constants } from 'node:fs'
import { delimiter, join } from 'node:path'
import { type Browser, type BrowserContext, type BrowserContextOptions, chromium, type Page } from 'playwright-core'
import { requires } from '../../prerequisites.ts'

/** No background network traffic, no display, and no privileges that containers lack. */
const ARGUMENTS = [
  '--headless',
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
]

/** Returns the path of Debian's `chromium`. If it is not on the PATH, reports that and returns undefined. */
export function findChromium(): string | undefined {
  for (const directory of (process.env.PATH ?? '').split(delimiter)) {
    const path = join(directory, 'chromium')
    try {
      accessSync(path, constants.X_OK)
      return path
    } catch {
      // Not in this directory.
    }
  }
  requires('chromium', false)
  return undefined
}

/** Starts the browser. The caller closes it. */
export async function launchBrowser(): Promise<Browser> {
  const executablePath = findChromium()
  if (executablePath === undefined) throw new Error('chromium is not installed')
  return chromium.launch({ executablePath, args: ARGUMENTS })
}

/** A browser page, and the errors that occurred on it. */
export interface MonitoredBrowserPage extends AsyncDisposable {
  readonly page: Page
  readonly context: BrowserContext
  /** Console messages (including CSP violations), exceptions and failed requests. */
  readonly problems: readonly string[]
}

/** Opens a URL in its own browser context, which is closed with the page. */
export async function openBrowserPage(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<MonitoredBrowserPage> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options })
  const page = await context.newPage()
  const problems: string[] = []
  page.on('console', (message) => problems.push(`${message.type()}: ${message.text()}`))
  page.on('pageerror', (error) => problems.push(String(error)))
  page.on('requestfailed', (request) => problems.push(`failed: ${request.url()}`))
  await page.goto(url)
  return { page, context, problems, [Symbol.asyncDispose]: () => context.close() }
}
