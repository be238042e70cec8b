import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { formatPerformancePage } from '../bench/performance-page.ts'
import { type BenchReportSection, rowWithoutTarget } from '../bench/row.ts'
import { formatSizing } from '../bench/sizing.ts'

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

function section(figures: Record<string, string>): BenchReportSection {
  const rows = Object.entries(figures).map(([what, measured]) => rowWithoutTarget(what, measured))
  return { title: 'Title', method: 'Method.', rows }
}

const morning = section({
  'archives of one `init`': '50 MB',
  'git modules of one `init`': '3',
  'cached without git modules, CPU time per `init`': '100 ms [90..110]',
  'nginx, CPU time per `init`': '120 ms',
  'one clone after a pause, CPU time': '50 ms',
  'cached, peak memory': '150 MB',
  'cold, peak memory': '200 MB',
})
const sidecar = section({ 'downloads of one job': '2 modules', 'whole job, CPU time': '3.0 s' })

test('the sizing guide is computed from the measurements', () => {
  const guide = formatSizing(morning, sidecar)
  expect(guide).toContain('| 13000 runners | 2600 | 25 Gbit/s | 7 | 16 | 8 |')
  expect(guide).toContain('about 2100 runners that install only providers, or 840 that also clone 3 git modules')
  expect(guide).toContain('Each process needs 256 MiB')
  expect(guide).toContain('with 2 modules would take 30 s')
})

test('the performance page is not written from a run that lacks a section or its rows', () => {
  const measured = new Map(Object.entries({ morning, sidecar }))
  expect(() => formatPerformancePage('', measured)).toThrow('the section plain was not measured')
  measured.set('plain', section({ renamed: '1 s' }))
  expect(() => formatPerformancePage('', measured)).toThrow('has no row that matches')
})

test("the README's headline figures are those of the performance page", () => {
  const page = read('docs/performance.md').split('\n')
  const [origin, mirror, exec] = ['from the origin', 'through the network mirror', '`exec`, empty runner'].map((row) =>
    page.find((line) => line.startsWith(`| ${row} |`))?.match(/[\d.]+ s/),
  )
  expect(read('README.md')).toContain(
    `takes ${origin} from a 50 MB/s origin, ${mirror} from the mirror, and ${exec} if you add \`exec\``,
  )
})
