import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import { VERIFICATION_ERROR_CODES } from '../../../src/base/errors.ts'
import { findMetricNamesInPromQl, listMirrorMetrics } from './metric-names.ts'
import { describeIfPrometheusInstalled, MONITORING_CONFIG_DIRECTORY, runPromtool } from './prometheus-tools.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: { severity: string }
  readonly annotations: { summary: string; description: string; runbook: string }
}

const rules: Rule[] = parse(
  readFileSync(join(MONITORING_CONFIG_DIRECTORY, 'terramirror.rules.yaml'), 'utf8'),
).groups.flatMap(({ rules }: { rules: Rule[] }) => rules)
const tests = readFileSync(join(MONITORING_CONFIG_DIRECTORY, 'terramirror.rules.test.yaml'), 'utf8')
const page = readFileSync(join(MONITORING_CONFIG_DIRECTORY, '../../docs/monitoring.md'), 'utf8')
const known = new Set(listMirrorMetrics().map(({ name }) => name))

/** The heading anchors that GitHub generates. */
const anchors = [...page.matchAll(/^#+ (.+)$/gm)].map(([, title = '']) =>
  title
    .toLowerCase()
    .replace(/[^\w\- ]/g, '')
    .replaceAll(' ', '-'),
)

describe('alert rules', () => {
  it.each(rules)(
    'the $alert alert has a severity, a summary, a description and a valid runbook link',
    ({ labels, annotations }) => {
      expect(['critical', 'warning']).toContain(labels.severity)
      expect(annotations.summary).toMatch(/^[A-Z]/)
      expect(annotations.description).toMatch(/\.$/)
      const [file, anchor] = annotations.runbook.split('#')
      expect(file).toBe('docs/monitoring.md')
      expect(anchors).toContain(anchor)
    },
  )

  it.each(rules)('the $alert alert queries only existing metrics', ({ alert, expr }) => {
    const names = findMetricNamesInPromQl(expr)
    expect(names.length > 0 || alert === 'TerramirrorDown').toBe(true)
    for (const name of names) expect(known, name).toContain(name)
  })

  it('the alert about verification matches every code of a failed verification, and no outage', () => {
    const { expr = '' } = rules.find(({ alert }) => alert === 'TerramirrorVerificationRefused') ?? {}
    const pattern = new RegExp(`^(?:${/verdict=~"(.*)"/.exec(expr)?.[1]})$`)
    const others = ['signed-checksums', 'UPSTREAM_STATUS', 'UPSTREAM_TIMEOUT', 'PARENT_DENIED', 'OVERLOADED']
    const verdicts = [...VERIFICATION_ERROR_CODES, ...others]
    expect(verdicts.filter((verdict) => pattern.test(verdict))).toEqual(VERIFICATION_ERROR_CODES)
  })

  it.each(rules)('the $alert alert has a promtool test', ({ alert }) => {
    expect(tests).toMatch(new RegExp(`alertname(: |=")${alert}\\b`))
  })
})

describeIfPrometheusInstalled('promtool', () => {
  const cwd = MONITORING_CONFIG_DIRECTORY

  it('promtool accepts the alert rules and the scrape configuration', () => {
    expect(runPromtool(['check', 'rules', 'terramirror.rules.yaml'], { cwd })).toMatchObject({ ok: true })
    expect(runPromtool(['check', 'config', '--syntax-only', 'prometheus.yaml'], { cwd })).toMatchObject({ ok: true })
  })

  it('the alert rules pass their promtool unit tests', () => {
    const { ok, text } = runPromtool(['test', 'rules', 'terramirror.rules.test.yaml'], { cwd })
    expect(ok, text).toBe(true)
  }, 120_000)
})
