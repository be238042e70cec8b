import type { Page } from 'playwright-core'

const WIDTHS = [360, 768, 1024, 1280, 1920]

/**
 * Text is too narrow if it needs more than about three lines, and a line has room for fewer than about 18 characters.
 * Runs in the browser.
 */
const FIND_FAULTS = `(() => {
  const faults = document.documentElement.scrollWidth > innerWidth ? ['the page scrolls sideways'] : []
  for (const cell of document.querySelectorAll('tbody :is(th, td)')) {
    const { width, right } = cell.getBoundingClientRect()
    const { paddingLeft, paddingRight } = getComputedStyle(cell)
    const room = Math.round(width - parseFloat(paddingLeft) - parseFloat(paddingRight))
    const text = cell.textContent.trim().replaceAll(/\\s+/g, ' ')
    if (width > 0 && room < Math.min(140, 2.5 * text.length)) faults.push(room + ' px for "' + text.slice(0, 60) + '"')
    // A few comparisons in the manual have too many columns for a tablet, and scroll in their own box.
    const mayScroll = innerWidth >= 768 && cell.closest('.manual') !== null
    if (right > innerWidth && !mayScroll) faults.push('"' + text.slice(0, 60) + '" is out of view')
  }
  return faults.slice(0, 3)
})()`

/** Resizes the window from a phone to a large monitor, and lists what makes the page hard to read. */
export async function findLayoutFaults(page: Page): Promise<string[]> {
  const faults: string[] = []
  for (const width of WIDTHS) {
    await page.setViewportSize({ width, height: 800 })
    faults.push(...(await page.evaluate<string[]>(FIND_FAULTS)).map((fault) => `at ${width} px: ${fault}`))
  }
  return faults
}
