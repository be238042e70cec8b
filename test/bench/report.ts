import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import { findMeasured, type Row, type Section } from './row.ts'
import { formatSizing } from './sizing.ts'
import { pathOf } from './tools.ts'

const SUMMARY = `# Performance

<!-- Written by \`npm run bench -- --write\` from test/bench/report.ts: change that, not this page. -->

What to expect, from one small machine with two cores. Clients, origin and mirror shared it, and spoke over loopback. Shown are the median,
and in brackets the least and the greatest value. Speeds on shared machines differ by a factor of two from hour to hour, so compare
the ratios: each candidate ran once in every round.
`

/** The rows of the summary: what is said there, and the section and the beginning of the row that it is taken from. */
const EXPECTED: readonly (readonly [what: string, section: string, row: string])[] = [
  ['documents answered by one core', 'Documents', '`VERSION.json`, mirror'],
  ['the same, compared with nginx with files', 'Documents', '`VERSION.json` ('],
  ['rate of cached archives over TLS, compared with nginx', 'Archives', '8 clients, compared with nginx'],
  ['time of a first download at 50 MB/s, beside the origin', 'Uncached archives', 'origin of 50 MB/s, verified'],
  [
    'time of a first download from a fast origin, compared with nginx',
    'Uncached archives',
    'fast origin, verified, compared',
  ],
  ['`terraform init` of a provider of 700 MB', 'terraform init', 'from the mirror'],
  ['start with 100,000 cached packages', 'Start', '100,000 packages, files in memory'],
  ['memory, idle', 'Memory', 'idle'],
  ['memory while 32 clients download', 'Memory', '32 downloads'],
  ['memory while an archive of 150 MB is fetched', 'Memory', 'fetching an archive'],
  ['memory while 200 clients download', 'Memory with many clients', '200 clients'],
  ['the same, right after a fetch', 'Memory with many clients', '200 clients, right after'],
  ['`init`s of five cached providers, 200 at once', 'A morning of CI', 'cached, `init`s'],
  ['memory for those, if nothing is cached', 'A morning of CI', 'cold, most memory'],
]

const AFTER_SUMMARY = `Memory does not grow with the size of archives. Downloads [share their buffers](adr/0020-memory-of-downloads.md), but each connection needs
some of its own. The figures are with [two settings](operations.md#as-a-service) that \`npm start\`, the image and the offline package make.

[All figures](performance-figures.md), with targets, methods and the machine. \`npm run bench\` measures on yours. With [prefetching](warming.md#prefetching), clients
seldom wait for a first download.
`

const TABLE_HEAD = '| | target | measured | met |\n|---|---|---|---|'

const FIGURES = `# Performance figures

<!-- Written by \`npm run bench -- --write\`: do not edit. -->

All that [performance](performance.md) sums up. The mirror runs as \`npm start\` starts it; nginx is the origin, and again the peer with
the same files, certificate and TLS 1.3. A ratio is taken round by round. Targets are for this machine.
`

/** The page with what to expect, in Markdown. Leaves out sections that were never measured. @throws Error if one lacks a row */
export function formatSummary(sections: readonly Section[]): string {
  const titled = (title: string): Section[] => sections.filter((section) => section.title === title)
  const rows = EXPECTED.flatMap(([what, title, start]) =>
    titled(title).map((section) => `| ${what} | ${findMeasured(section, start)} |`),
  )
  const table = ['| | |', '|---|---|', ...rows, ''].join('\n')
  return [SUMMARY, table, AFTER_SUMMARY, ...titled('A morning of CI').map(formatSizing)].join('\n')
}

/** The page with all figures, in Markdown. */
export function formatFigures(sections: readonly Section[]): string {
  return [FIGURES, ...sections.map(formatSection)].join('\n')
}

/** The inverse of `formatFigures`. */
export function parseFigures(page: string): Section[] {
  const [, ...texts] = page.split('\n## ')
  return texts.map((text) => {
    const [head = '', table = ''] = text.split(`\n\n${TABLE_HEAD}\n`)
    const [title = '', ...method] = head.split('\n\n')
    return { title, method: method.join('\n\n'), rows: table.trim().split('\n').map(parseRow) }
  })
}

function parseRow(line: string): Row {
  const cells = line.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll('\\|', '|'))
  const [, what = '', target = '', measured = '', verdict] = cells
  return target === '' ? { what, measured } : { what, target, measured, met: verdict === 'yes' }
}

/** Each measured section takes the place of the one with its title, or goes to the end. */
export function replaceSections(sections: readonly Section[], measured: readonly Section[]): Section[] {
  return [...new Map([...sections, ...measured].map((section) => [section.title, section])).values()]
}

/** A section for a terminal. */
export function formatPlainSection({ title, rows }: Section): string {
  const lines = rows.map(({ what, measured, target, met }) => {
    const verdict = target === undefined ? '' : `  (target ${target}: ${met ? 'met' : 'NOT MET'})`
    return `  ${what.replaceAll('`', '')}: ${measured}${verdict}`
  })
  return [title, ...lines].join('\n')
}

function formatSection({ title, method, rows }: Section): string {
  const lines = rows.map(({ what, target = '', measured, met }) => {
    const verdict = met === undefined ? '' : met ? 'yes' : '**no**'
    return `| ${what.replaceAll('|', '\\|')} | ${target} | ${measured} | ${verdict} |`
  })
  return [`## ${title}`, '', method, '', TABLE_HEAD, ...lines, ''].join('\n')
}

/** When and where it was measured, in Markdown. */
export function describeMachine(rounds: number): string {
  const [load = ''] = readFileSync('/proc/loadavg', 'utf8').split(' ')
  const facts = [
    `${cpus().length} x ${cpus()[0]?.model.trim()}`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node.js ${process.versions.node}`,
    versionOf('nginx', ['-v']),
    versionOf('curl', ['--version']),
    versionOf('terraform', ['version']),
  ]
  const date = new Date().toISOString().slice(0, 16).replace('T', ' ')
  return `Run of ${date} UTC, \`--rounds ${rounds}\`; load average at its end ${load}.\n${facts.filter(Boolean).join(' · ')}`
}

/** First line of what a program says of itself. Some say it on stderr. */
function versionOf(tool: 'nginx' | 'curl' | 'terraform', args: string[]): string {
  const { stdout, stderr } = spawnSync(pathOf(tool), args, { encoding: 'utf8' })
  const line = `${stdout}${stderr}`.split('\n', 1)[0] ?? ''
  return line.replace(/^nginx version: /, '').split(' (')[0] ?? ''
}
