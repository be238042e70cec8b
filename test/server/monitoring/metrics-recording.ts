import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect } from 'vitest'
import { stringify } from 'yaml'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestClock } from '../../fixtures/test-clock.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { MONITORING_CONFIG_DIRECTORY, runPromtool } from './prometheus-tools.ts'

/** A PromQL query at one minute of a recording, and the label sets of its result. Each must have the value 1. */
export interface ExpectedQueryResult {
  readonly minute: number
  readonly query: string
  readonly labels: readonly string[]
}

/** A mirror's metrics for each minute of its clock. `promtool` evaluates the shipped rules on them without waiting. */
export class MetricsRecording {
  readonly #clock: TestClock
  readonly #minutes: ReadonlyMap<string, number>[] = []

  constructor(clock: TestClock) {
    this.#clock = clock
  }

  /** The number of minutes recorded so far. */
  get length(): number {
    return this.#minutes.length
  }

  /** Scrapes the mirror once, and advances its clock. The values stay the same during these minutes. */
  async record(mirror: TestMirror, minutes: number): Promise<void> {
    const text = await mirror.metrics()
    // The time in promtool starts at zero.
    const start = this.#clock.now() / 1_000 - this.length * 60
    const values = new Map<string, number>()
    for (const [, name = '', labels = '', value] of text.matchAll(/^(terramirror_\w+)(\{.*\})? (\S+)$/gm)) {
      if (name.endsWith('_seconds_bucket')) continue
      values.set(name + labels, Number(value) - (name.endsWith('_timestamp_seconds') ? start : 0))
    }
    this.#minutes.push(...Array.from({ length: minutes }, () => values))
    this.#clock.advance(minutes * 60_000)
  }

  async expectResults(results: readonly ExpectedQueryResult[]): Promise<void> {
    const names = new Set(this.#minutes.flatMap((values) => [...values.keys()]))
    const test = {
      interval: '1m',
      input_series: Array.from(names, (series) => ({
        series,
        values: this.#minutes.map((values) => values.get(series) ?? 'stale').join(' '),
      })),
      promql_expr_test: results.map(({ minute, query, labels }) => ({
        expr: query,
        eval_time: `${minute}m`,
        exp_samples: labels.map((each) => ({ labels: each, value: 1 })),
      })),
    }
    const rules = join(MONITORING_CONFIG_DIRECTORY, 'terramirror.rules.yaml')
    await using directory = await createTempDirectory()
    const file = join(directory.path, 'test.yaml')
    await writeFile(file, stringify({ rule_files: [rules], evaluation_interval: '1m', tests: [test] }))
    const { ok, text } = runPromtool(['test', 'rules', file])
    expect(ok, text).toBe(true)
  }
}
