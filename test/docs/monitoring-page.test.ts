import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { listMirrorMetrics } from '../server/monitoring/metric-names.ts'

const page = readFileSync(new URL('../../docs/monitoring.md', import.meta.url), 'utf8')

test('docs/monitoring.md lists every metric', () => {
  for (const { name } of listMirrorMetrics()) expect(page).toContain(`| \`${name}\` |`)
})

test('every metric that docs/monitoring.md mentions exists', () => {
  const known = listMirrorMetrics().map(({ name }) => name)
  const named = [...page.matchAll(/`(terramirror_\w+)`/g)].map(([, name]) => name)
  expect(named.length).toBeGreaterThan(known.length)
  for (const name of named) expect(known).toContain(name)
})
