import { fileURLToPath } from 'node:url'
import type { Browser } from 'playwright-core'
import { startShowcaseMirror } from '../../../demo/showcase.ts'
import { createSetupPageRenderer } from '../../../src/server/ui/setup-page.ts'
import { launchBrowser } from './browser.ts'
import { SAMPLE_CA_PEM } from './sample-ca.ts'

/**
 * `npm run screenshots` regenerates the images in docs/images: the top of a typical mirror's setup page, and the
 * console of the mirror from `npm run demo -- --serve`.
 */

const DESKTOP = { viewport: { width: 1280, height: 800 } }
const PHONE = { viewport: { width: 360, height: 740 }, deviceScaleFactor: 1.25 }
const PICTURES = [
  { name: 'page-desktop', colorScheme: 'light', ...DESKTOP },
  { name: 'page-desktop-dark', colorScheme: 'dark', ...DESKTOP },
  { name: 'page-phone', colorScheme: 'light', ...PHONE },
] as const

const render = createSetupPageRenderer({
  version: '1.6.0',
  mode: 'online',
  origins: [
    { host: 'registry.terraform.io', signatures: 'required' },
    { host: 'registry.opentofu.org', signatures: 'whenListed' },
  ],
  usage: () => ({ packages: 1_284, bytes: 61_700_000_000 }),
  caPem: () => SAMPLE_CA_PEM,
  manual: [],
})

async function takePicture(browser: Browser, { name, ...options }: (typeof PICTURES)[number]): Promise<void> {
  const page = await browser.newPage(options)
  await page.setContent(render({ baseUrl: new URL('https://mirror.example.com/') }).html)
  const { y: height = 0 } = (await page.getByRole('region', { name: 'More' }).boundingBox()) ?? {}
  const path = fileURLToPath(new URL(`../../../docs/images/${name}.png`, import.meta.url))
  await page.screenshot({ path, fullPage: true, clip: { x: 0, y: 0, width: options.viewport.width, height } })
  await page.close()
}

async function takeConsolePicture(browser: Browser): Promise<void> {
  await using showcase = await startShowcaseMirror('full')
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, ignoreHTTPSErrors: true })
  await page.goto(`${showcase.mirror.adminUrl}console/`)
  await page.getByLabel('Admin token').fill(showcase.tokens.write)
  await page.keyboard.press('Enter')
  const { y: height = 0 } = (await page.getByRole('region', { name: 'Disk' }).boundingBox()) ?? {}
  const path = fileURLToPath(new URL('../../../docs/images/console.png', import.meta.url))
  await page.screenshot({ path, fullPage: true, clip: { x: 0, y: 0, width: 1280, height: height - 1 } })
  await page.close()
}

const browser = await launchBrowser()
try {
  for (const picture of PICTURES) await takePicture(browser, picture)
  await takeConsolePicture(browser)
} finally {
  await browser.close()
}
