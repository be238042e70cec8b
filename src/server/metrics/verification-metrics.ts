import { Counter, Gauge, type Registry } from '@prometheus-io/client'
import { VERIFICATION_ERROR_CODES } from '../../base/errors.ts'
import type { DownloadAndVerificationObserver } from '../cache/observer.ts'

export class VerificationMetrics implements DownloadAndVerificationObserver {
  readonly #results: Counter<'verdict'>
  readonly #releaseChanges: Counter
  readonly #downloads: Gauge

  constructor(registry: Registry) {
    const registers = [registry]
    this.#results = new Counter({
      name: 'terramirror_verification_verdicts_total',
      help: 'Verification results of provider packages: signed-checksums, unsigned-checksums (SHA256SUMS without a signing key), stated-checksum (no SHA256SUMS), or the error code of a rejected package.',
      labelNames: ['verdict'],
      registers,
    })
    // Prometheus cannot compute the increase of a series that appears later, so these start at zero.
    for (const verdict of VERIFICATION_ERROR_CODES) this.#results.inc({ verdict }, 0)
    this.#releaseChanges = new Counter({
      name: 'terramirror_release_changes_total',
      help: 'How often an origin offered different files for a known version.',
      registers,
    })
    this.#downloads = new Gauge({
      name: 'terramirror_downloads_in_flight',
      help: 'Provider archives and modules that are being downloaded from origins.',
      registers,
    })
  }

  verificationEnded(verdict: Parameters<DownloadAndVerificationObserver['verificationEnded']>[0]): void {
    this.#results.inc({ verdict })
  }

  /** Called with the name of each changed release whose first copy is kept. */
  onReleaseChanged: ((name: string) => void) | undefined

  releaseChanged(kept?: string): void {
    if (kept !== undefined) this.onReleaseChanged?.(kept)
    this.#releaseChanges.inc()
  }

  downloading(change: 1 | -1): void {
    this.#downloads.inc(change)
  }
}
