import { listMirrorMetrics } from '../server/monitoring/metric-names.ts'

const START = '<!-- metrics: written by `npm run docs` -->\n'
const END = '<!-- end of metrics -->'

/** Regenerates the table of metrics. The rest of the page is not generated. */
export function renderMonitoringPage(page: string): string {
  const [before = '', rest = ''] = page.split(START)
  const [, after] = rest.split(END)
  if (after === undefined) throw new Error('docs/monitoring.md has lost the marks around its table')
  const rows = listMirrorMetrics().map(({ name, type, labels, help }) => {
    const named = labels.map((label) => `\`${label}\``).join(', ')
    return `| \`${name}\` | ${type} | ${named} | ${help} |\n`
  })
  return `${before}${START}\n| metric | type | labels | description |\n|---|---|---|---|\n${rows.join('')}\n${END}${after}`
}
