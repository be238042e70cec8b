import { LRUCache } from 'lru-cache'
import type { ChecksumsClaim } from '../../../terraform/protocol/release-claim.ts'

/** A download document that takes longer than this comes from a slow origin. */
const SLOW_MS = 1_500

/** Where SHA256SUMS and its signature are. */
export type ChecksumsUrls = Pick<ChecksumsClaim, 'sumsUrl' | 'signatureUrl'>

/** One version of a provider: the URL of `NAMESPACE/TYPE/`, and the version as the origin spells it. */
interface Release {
  readonly provider: string
  readonly spelling: string
}

/**
 * Predicts where the checksums of a release are, from another download document of the same provider: these URLs usually
 * differ only in the version. A slow origin can then be queried for the document and the checksums at the same time.
 */
export class ChecksumsForecast {
  readonly #examples = new LRUCache<string, ChecksumsUrls & Release>({ max: 1_000 })
  /** By release. Each is called when there is a new example. */
  readonly #waiting = new Map<string, () => void>()

  /** Notes what a download document said. URLs with a query are signed, so they predict nothing. */
  learn(release: Release, urls: ChecksumsUrls): void {
    if (urls.sumsUrl.includes('?') || !new URL(urls.sumsUrl).pathname.includes(release.spelling)) return
    this.#examples.set(release.provider, { ...release, ...urls })
    for (const wake of this.#waiting.values()) wake()
  }

  /**
   * Calls `onForecast` at most once: when the origin has turned out to be slow and an example is known. Until `finished`
   * fires, other callers for the same release get no forecast, so that the origin is not queried twice.
   */
  watch({ provider, spelling }: Release, finished: AbortSignal, onForecast: (urls: ChecksumsUrls) => void): void {
    const key = provider + spelling
    if (finished.aborted || this.#waiting.has(key)) return
    let isDue = false
    const predict = (): void => {
      const example = this.#examples.get(provider)
      if (!isDue || example === undefined) return
      isDue = false
      const adapt = (text: string): string => {
        const url = new URL(text)
        url.pathname = url.pathname.split(example.spelling).join(spelling)
        return url.href
      }
      onForecast({ sumsUrl: adapt(example.sumsUrl), signatureUrl: example.signatureUrl && adapt(example.signatureUrl) })
    }
    const timer = setTimeout(() => {
      isDue = true
      predict()
    }, SLOW_MS)
    this.#waiting.set(key, predict)
    finished.addEventListener('abort', () => {
      clearTimeout(timer)
      this.#waiting.delete(key)
    })
  }
}
