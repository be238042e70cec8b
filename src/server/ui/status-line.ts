import { html } from 'hono/html'
import type { HtmlMarkup } from './code-block.ts'

/** What is cached; undefined while it is being counted. */
export interface CacheSizeTotals {
  readonly packages: number | undefined
  readonly bytes: number | undefined
  /** True if there are other replicas, which these figures leave out. */
  readonly isReplica?: boolean
}

/** Where the mirror gets what it serves. */
export interface MirrorServingMode {
  /** Whether the mirror queries registries. */
  readonly mode: 'online' | 'sealed'
  /** True if the visitor may use an in-house origin. */
  readonly hasInHouse?: boolean
}

/** What a sealed mirror serves. */
export function describeWhatSealedMirrorServes({ hasInHouse }: MirrorServingMode): string {
  return `only what is cached${hasInHouse ? ' or in-house' : ''}`
}

/** The state of the mirror in one line. */
export function renderMirrorStatusLine(servingMode: MirrorServingMode, usage: CacheSizeTotals | undefined): HtmlMarkup {
  const mode =
    servingMode.mode === 'sealed' ? `Sealed: ${describeWhatSealedMirrorServes(servingMode)} is served` : 'Online'
  if (usage === undefined) return html`<p class="state"><span class="mode">${mode}</span></p>`
  const { packages, bytes } = usage
  const counted =
    packages === undefined
      ? 'counting packages…'
      : `${packages.toLocaleString('en')} ${packages === 1 ? 'package' : 'packages'} cached${usage.isReplica ? ' at this replica' : ''}`
  const size = bytes === undefined ? 'measuring…' : formatSizeForPage(bytes)
  return html`<p class="state"><span class="mode">${mode}</span> <span>${counted}</span> <span>${size}</span></p>`
}

/** In decimal units, like the configuration. */
export function formatSizeForPage(bytes: number): string {
  const units = ['bytes', 'kB', 'MB', 'GB', 'TB']
  let size = bytes
  let unit = 0
  // 999.9 kB would be shown as 1000 kB, so it becomes 1.0 MB.
  while (Math.round(size) >= 1_000 && unit < units.length - 1) {
    size /= 1_000
    unit += 1
  }
  const digits = unit > 0 && size < 9.95 ? 1 : 0
  return `${size.toFixed(digits)} ${units[unit]}`
}
