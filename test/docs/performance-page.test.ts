import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import {
  formatPerformancePage,
  mergeReportSections,
  parsePerformancePage,
  replacePerformanceSummary,
} from '../bench/report.ts'
import { rowWithoutTarget } from '../bench/row.ts'

const read = (page: string): string => readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8')
const sections = parsePerformancePage(read('internals/performance-figures.md'))

test('measuring one benchmark section again leaves the other sections unchanged', () => {
  const start = { title: 'Startup', method: 'Again.', rows: [rowWithoutTarget('a | b', '1 s')] }
  const written = parsePerformancePage(formatPerformancePage(mergeReportSections(sections, [start])))
  expect(written).toEqual(sections.map((each) => (each.title === 'Startup' ? start : each)))
})

test('every run names its version, and the summary names the versions of the runs that it shows', () => {
  for (const { title, method } of sections) expect(method, title).toMatch(/^Terramirror \d+\.\d+\.\d+, run of /m)
  const rerun = sections.map((section) => {
    const version = { Memory: '8.0.0', Startup: '7.0.0' }[section.title] ?? '9.0.0'
    return { ...section, method: `Terramirror ${version}, run of today` }
  })
  expect(replacePerformanceSummary('', rerun)).toContain('medians for Terramirror 8.0.0 and 9.0.0.')
})

test('the sizing table is computed from the benchmark "A morning of CI"', () => {
  const rows = [
    rowWithoutTarget('archives of one `init`', '50 MB'),
    rowWithoutTarget('cached, `init`s', '500 per minute'),
    rowWithoutTarget('git modules of one `init`', '3'),
    rowWithoutTarget('cached, CPU time per `init`', '110 ms'),
    rowWithoutTarget('cached without git modules, CPU time per `init`', '100 ms [90..110]'),
    rowWithoutTarget('nginx, CPU time per `init`', '120 ms'),
    rowWithoutTarget('one clone after a pause, CPU time', '50 ms'),
    rowWithoutTarget('cached, peak memory', '150 MB'),
    rowWithoutTarget('cold, peak memory', '200 MB'),
  ]
  const page = replacePerformanceSummary(
    '',
    mergeReportSections(sections, [{ title: 'A morning of CI', method: '', rows }]),
  )
  expect(page).toContain('| 13000 runners | 2600 | 25 Gbit/s | 7 | 16 | 8 |')
  expect(page).toContain('about 2100 runners that install only providers, or 840 that also clone 3 git modules')
  expect(page).toContain('Each process needs 256 MiB')
})
