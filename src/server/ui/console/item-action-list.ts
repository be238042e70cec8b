import { html } from 'hono/html'
import type { HtmlMarkup } from '../code-block.ts'
import type { ConsoleItem } from './console-item.ts'
import { buildConsoleUrl, type ConsolePageContext } from './console-page.ts'

/** Offers the actions that can have an effect on the item. */
export function renderItemActionList(
  { catalog }: ConsolePageContext,
  { name, nameWithRef, cached }: ConsoleItem,
): HtmlMarkup {
  const pinned = cached.items.filter((item) => catalog.isPinned(item)).length
  const isPinned = pinned > 0 || catalog.isPinned({ name })
  if (catalog.isSealed(cached) && cached.items.length === 0 && !isPinned)
    return html`<p class="soft">None applies, because it is not cached and this mirror is sealed.</p>`
  const offer = (label: string, text: string) =>
    html`<li><a class="button" href="${buildConsoleUrl(label.toLowerCase(), { q: nameWithRef })}">${label}…</a> <span>${text}</span></li>`
  return html`<ul class="acts">
${cached.items.length > 0 && offer('Verify', 'Compares the cached files with their checksums.')}
${!catalog.isSealed(cached) && offer('Refresh', 'Queries the origin again. Keeps the cached files unless you choose otherwise.')}
${pinned < cached.items.length && offer('Pin', 'Protects it from eviction and purge.')}
${isPinned && offer('Unpin', 'Allows it to be evicted and purged again.')}
${pinned < cached.items.length && offer('Purge', 'Deletes what is not pinned.')}
</ul>`
}
