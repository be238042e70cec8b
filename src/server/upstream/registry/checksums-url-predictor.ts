import { LRUCache } from 'lru-cache'
import type { UnverifiedChecksums } from '../../../terraform/protocol/unverified-release.ts'

/** An origin counts as slow if its download metadata takes longer than this. */
const SLOW_MS = 1_500

/** Where SHA256SUMS and its signature are. */
export type ChecksumsUrls = Pick<UnverifiedChecksums, 'sumsUrl' | 'signatureUrl'>

/** One version of a provider: the URL of `NAMESPACE/TYPE/`, and the version as the origin spells it. */
interface Release {
  readonly provider: string
  readonly spelling: string
}

/**
 * Predicts a release's checksums URLs from other download metadata of the same provider, because these URLs usually
 * differ only in the version. The metadata and the checksums can then be fetched concurrently from a slow origin.
 */
export class ChecksumsUrlPredictor {
  readonly #examples = new LRUCache<string, ChecksumsUrls & Release>({ max: 1_000 })
  /** By release. Each is called when there is a new example. */
  readonly #waiting = new Map<string, () => void>()

  /** Records the URLs from download metadata. URLs with a query are signed, so they predict nothing. */
  learn(release: Release, urls: ChecksumsUrls): void {
    if (urls.sumsUrl.includes('?') || !new URL(urls.sumsUrl).pathname.includes(release.spelling)) return
    this.#examples.set(release.provider, { ...release, ...urls })
    for (const wake of this.#waiting.values()) wake()
  }

  /**
   * Calls `onPrediction` at most once, when the origin has proved slow and an example is known. Until `finished` fires,
   * other callers get no prediction for the same release, so that the origin is not queried twice.
   */
  watch({ provider, spelling }: Release, finished: AbortSignal, onPrediction: (urls: ChecksumsUrls) => void): void {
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
      onPrediction({
        sumsUrl: adapt(example.sumsUrl),
        signatureUrl: example.signatureUrl && adapt(example.signatureUrl),
      })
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
