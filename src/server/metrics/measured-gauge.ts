import { Gauge, type GaugeConfiguration } from '@prometheus-io/client'

/** A gauge that is left out of the metrics while its value is unknown, instead of showing zero. */
export class MeasuredGauge {
  readonly #gauge: Gauge

  constructor(config: Omit<GaugeConfiguration<never>, 'labelNames'>) {
    this.#gauge = new Gauge(config)
    this.#gauge.remove()
  }

  /** Undefined for unknown. */
  set(value: number | undefined): void {
    if (value === undefined) this.#gauge.remove()
    else this.#gauge.set(value)
  }
}
