import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import { findMeasured, type Row, type Section } from './row.ts'
import { formatSizing } from './sizing.ts'
import { pathOf } from './tools.ts'

const SUMMARY = `# Performance

<!-- Written by \`npm run bench -- --write\` from test/bench/report.ts: change that, not this page. -->

These figures are from machines with two cores, which the clients, the origin and the mirror shared over loopback. Each is a median, with the
lowest and highest value in brackets. Speeds on shared machines vary by a factor of two from hour to hour, so rely on the ratios.
Each ratio compares two setups that ran in the same round of the benchmark.
`

const INIT = `## terraform init

With a lock file and a provider as large as hashicorp/aws, most of the time goes into the client, which decompresses the archive twice. Without
a lock file, it does so once. A faster server cannot change that, but [\`terramirror exec\`](exec.md#faster-init) can. Even with \`exec\`, the client still hashes the unpacked
provider. On a CPU without SHA extensions, that hashing takes about four times as long, and an unpacked provider gets less than half the speedup
shown here. The [method](performance-figures.md#terraform-init) names the CPU.
`

const MANY_ROOTS = `## Many root modules

Terragrunt initializes twelve units that share a provider of 400 MB, on an empty runner. \`exec\` starts a Node.js process for each unit, so it is
a little slower than Terragrunt's provider cache. In return, it writes the same lock files as a plain \`init\`.
`

/** The rows of the summary: what is said there, and the section and the beginning of the row that it is taken from. */
const EXPECTED: readonly (readonly [what: string, section: string, row: string])[] = [
  ['metadata responses from one core', 'Metadata', '`VERSION.json`, mirror'],
  ['metadata throughput, compared with nginx and static files', 'Metadata', '`VERSION.json` ('],
  ['throughput of cached archives over TLS, compared with nginx', 'Cached archives', '8 clients, compared with nginx'],
  [
    'time of a first download at 50 MB/s, compared with a direct download',
    'Uncached archives',
    'origin at 50 MB/s, verified',
  ],
  [
    'time of a first download from a fast origin, compared with nginx',
    'Uncached archives',
    'fast origin, verified, compared',
  ],
  ['startup with 100,000 cached packages', 'Startup', '100,000 packages, warm'],
  ['memory when idle', 'Memory', 'idle'],
  ['memory while an archive of 150 MB is fetched', 'Memory', 'fetching an archive'],
  ['memory while 200 clients download', 'Memory with many clients', '200 clients'],
  ['memory while 200 clients download, right after a fetch', 'Memory with many clients', '200 clients, right after'],
  ['throughput of 200 concurrent `init`s with five cached providers', 'A morning of CI', 'cached, `init`s'],
  ['memory during 200 concurrent `init`s with an empty cache', 'A morning of CI', 'cold, peak memory'],
]

const AFTER_SUMMARY = `Memory does not grow with the size of archives. Downloads [share their buffers](adr/0020-memory-of-downloads.md), but each connection needs
some memory of its own. \`npm start\`, the container image and the offline package apply [two memory settings](operations.md#as-a-service), and
these figures include them.

[All figures](performance-figures.md) has the methods, the targets and the hardware. Run \`npm run bench\` to measure on your own machine.
`

const TABLE_HEAD = '| | target | measured | met |\n|---|---|---|---|'

const FIGURES = `# Performance figures

<!-- Written by \`npm run bench -- --write\`: do not edit. -->

These are the measurements behind the [performance](performance.md) page. The mirror runs with the options of \`npm start\`. One nginx is the
origin. A second nginx is the peer, with the same files, certificate and TLS 1.3 as the mirror. Each ratio is calculated within one round.
`

/** The page with what to expect, in Markdown. Leaves out sections that were never measured. @throws Error if one lacks a row */
export function formatSummary(sections: readonly Section[]): string {
  const titled = (title: string): Section[] => sections.filter((section) => section.title === title)
  const rows = EXPECTED.flatMap(([what, title, start]) =>
    titled(title).map((section) => `| ${what} | ${findMeasured(section, start)} |`),
  )
  const table = (lines: readonly string[]): string => ['| | |', '|---|---|', ...lines, ''].join('\n')
  const whole = (title: string, introduction: string): string[] =>
    titled(title).flatMap((section) => [
      introduction,
      table(section.rows.map(({ what, measured }) => `| ${what} | ${measured} |`)),
    ])
  return [
    SUMMARY,
    ...whole('terraform init', INIT),
    ...whole('Many root modules', MANY_ROOTS),
    '## The server\n',
    table(rows),
    AFTER_SUMMARY,
    ...titled('A morning of CI').map(formatSizing),
  ].join('\n')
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
    `${/\b(?:sha_ni|sha2)\b/.test(readFileSync('/proc/cpuinfo', 'utf8')) ? 'with' : 'no'} SHA extensions`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node.js ${process.versions.node}`,
    versionOf('nginx', ['-v']),
    versionOf('curl', ['--version']),
    versionOf('terraform', ['version']),
  ]
  const date = new Date().toISOString().slice(0, 16).replace('T', ' ')
  return `Run of ${date} UTC, \`--rounds ${rounds}\`; load average at the end: ${load}.\n${facts.filter(Boolean).join(' · ')}`
}

/** First line of what a program says of itself. Some say it on stderr. */
function versionOf(tool: 'nginx' | 'curl' | 'terraform', args: string[]): string {
  const { stdout, stderr } = spawnSync(pathOf(tool), args, { encoding: 'utf8' })
  const line = `${stdout}${stderr}`.split('\n', 1)[0] ?? ''
  return line.replace(/^nginx version: /, '').split(' (')[0] ?? ''
}
