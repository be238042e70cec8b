import { hash } from 'node:crypto'
import { once } from 'node:events'
import { raw } from 'hono/html'
import { LRUCache } from 'lru-cache'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { StoppableThread } from '../../../base/concurrency/stoppable-thread.ts'
import { hasErrorCode } from '../../../base/errors.ts'
import { MODULE_DOCS_TTL_MS } from '../../operations/catalog/module-docs.ts'
import type { HtmlMarkup } from '../code-block.ts'

/** A short grace period: a stuck parser never reaches the event loop, and the thread has no native objects. */
const THREAD = { maxHeapMb: 64, maxYoungMb: 8, graceMs: 100 }
/** Includes the start of the thread. */
const RENDER_LIMIT_MS = 5_000

const thread = new ResourceBudget({ name: 'READMEs', total: 1, maxWaitMs: RENDER_LIMIT_MS })
/** HTML by the digest of its Markdown. Concurrent views share one result. */
const rendered = new LRUCache<string, string, string>({
  maxSize: 4_000_000,
  sizeCalculation: (text) => text.length + 100,
  ttl: MODULE_DOCS_TTL_MS,
  ttlAutopurge: true,
  fetchMethod: (_digest, _stale, { context }) => renderInThread(context),
})

/** Renders a README in bounded time and memory, outside the main thread. If that fails, it is shown as plain text. */
export async function renderReadme(text: string): Promise<HtmlMarkup> {
  try {
    return raw(await rendered.forceFetch(hash('sha256', text), { context: text }))
  } catch (error) {
    if (!hasErrorCode(error, 'OVERLOADED')) throw error
    return raw(plainText(text, 'the mirror is busy with other READMEs'))
  }
}

/** @throws MirrorError `OVERLOADED` */
async function renderInThread(text: string): Promise<string> {
  using _slot = await thread.acquire()
  const entry = new URL(import.meta.url.endsWith('.ts') ? './readme-worker.ts' : './readme-worker.js', import.meta.url)
  const worker = new StoppableThread(entry, THREAD)
  // The thread can still run out of memory after the time is up.
  worker.on('error', () => undefined)
  try {
    worker.postMessage(text)
    const [result] = await once(worker, 'message', { signal: AbortSignal.timeout(RENDER_LIMIT_MS) })
    return result
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    if (!(error instanceof RangeError) && !['ABORT_ERR', 'ERR_WORKER_OUT_OF_MEMORY'].includes(code)) throw error
    return plainText(text, 'it is too large or too complex to be formatted')
  } finally {
    await worker.stop()
  }
}

function plainText(text: string, reason: string): string {
  // The `html` template, or a string as the pattern, would create an object for each character that is escaped.
  const escaped = text.replaceAll(/&/g, '&amp;').replaceAll(/</g, '&lt;')
  return `<p class="note">This README is shown as plain text, because ${reason}.</p><pre class="plain">${escaped}</pre>`
}
