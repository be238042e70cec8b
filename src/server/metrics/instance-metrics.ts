import { X509Certificate } from 'node:crypto'
import { Gauge, type Registry } from '@prometheus-io/client'

export class InstanceMetrics {
  readonly seedLostItems: Gauge
  readonly #buildInfo: Gauge<'version' | 'node_version'>
  readonly #sealed: Gauge
  readonly #ready: Gauge
  readonly #seedFailed: Gauge
  readonly #certificate: Gauge<'certificate'>

  constructor(registry: Registry) {
    const registers = [registry]
    this.#buildInfo = new Gauge({
      name: 'terramirror_build_info',
      help: 'Always 1; the labels are the versions of Terramirror and Node.js.',
      labelNames: ['version', 'node_version'],
      registers,
    })
    this.#sealed = new Gauge({
      name: 'terramirror_sealed',
      help: '1 in sealed mode, which fetches nothing from origins; otherwise 0.',
      registers,
    })
    this.#ready = new Gauge({
      name: 'terramirror_ready',
      help: '1 while the mirror serves requests; 0 while it starts or stops.',
      registers,
    })
    this.#seedFailed = new Gauge({
      name: 'terramirror_seed_failed',
      help: '1 if the last import of the seed failed, so the mirror may lack new items; otherwise 0.',
      registers,
    })
    this.seedLostItems = new Gauge({
      name: 'terramirror_seed_lost_items',
      help: 'Provider packages and module versions whose downloads fail because an export is missing from the seed.',
      registers,
    })
    this.#certificate = new Gauge({
      name: 'terramirror_certificate_expiry_timestamp_seconds',
      help: 'When a certificate expires, in seconds since 1970. The label is "server" for the TLS certificate of the mirror, "authority" for its private CA, or "transparent" for the TLS certificate of transparent.hosts.',
      labelNames: ['certificate'],
      registers,
    })
  }

  /** Sets the constant values. */
  setInfo({ version, sealed }: { version: string; sealed: boolean }): void {
    this.#buildInfo.set({ version, node_version: process.version }, 1)
    this.#sealed.set(sealed ? 1 : 0)
  }

  /** Sets whether the mirror serves requests. */
  setReady(ready: boolean): void {
    this.#ready.set(ready ? 1 : 0)
  }

  setSeedStatus({ hasFailed }: { hasFailed: boolean }): void {
    this.#seedFailed.set(Number(hasFailed))
  }

  /** Sets the expiry of a certificate. In a PEM chain, the first one counts. */
  setCertificateExpiry(certificate: 'server' | 'authority' | 'transparent', pem: string): void {
    this.#certificate.set({ certificate }, new X509Certificate(pem).validToDate.getTime() / 1_000)
  }
}
