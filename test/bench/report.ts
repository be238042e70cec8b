import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import packageJson from '../../package.json' with { type: 'json' }
import { type BenchReportRow, type BenchReportSection, getRowMeasurement } from './row.ts'
import { formatSidecarSizing, formatSizingGuide } from './sizing.ts'
import { type BenchToolName, resolveToolPath } from './tools.ts'

const MARKER = '<!-- The rest of this page is written by `npm run bench -- --write`, from test/bench/report.ts. -->\n'

/** Finds the version in what `describeRun` writes. */
const RUN_VERSION = /^Terramirror (\S+), run of /m

interface SummaryTable {
  readonly introduction: string
  /** What the summary says, and the section and the beginning of the row that has the figure. */
  readonly rows: readonly (readonly [what: string, section: string, row: string])[]
}

const TABLES: readonly SummaryTable[] = [
  {
    introduction: `### A plain \`init\`

The client has only a \`network_mirror\` URL and a lock file, and installs a cached provider that unpacks to 210 MB. The origin sends 50 MB/s.
`,
    rows: ['Terraform', 'OpenTofu'].flatMap((client) =>
      ['origin', 'nginx', 'mirror', 'uncompressed URL'].map(
        (source) => [`${client}, ${source}`, 'Plain init', `${client}, lock file, ${source}`] as const,
      ),
    ),
  },
  {
    introduction: `### One root module

\`terraform init\` runs in a new directory, with a lock file and a provider as large as hashicorp/aws: 150 MB zipped, and 700 MB unpacked.
The origin sends 50 MB/s. The client spends most of the time unpacking. Any cache of unpacked providers avoids that work. The client still hashes the
provider, so all caches gain less on a CPU without SHA extensions.
`,
    rows: [
      ['empty runner, from the origin', 'terraform init', 'from the origin'],
      [
        "empty runner, from the origin, with Terragrunt's provider cache",
        'terraform init',
        "Terragrunt's provider cache, empty",
      ],
      ['empty runner, from the origin, with `exec`', 'terraform init', '`exec`, nothing cached'],
      ['empty runner, from the mirror, with `network_mirror`', 'terraform init', 'through the network mirror'],
      ['empty runner, from the mirror, with `exec`', 'terraform init', '`exec`, empty runner'],
      ['warm `plugin_cache_dir`', 'terraform init', 'with a warm'],
      ['warm provider cache of Terragrunt', 'terraform init', "Terragrunt's provider cache, warm"],
      ['warm cache of `exec`', 'terraform init', '`exec`, already unpacked'],
    ],
  },
  {
    introduction: `### Many root modules

Terragrunt initializes twelve units on an empty runner. They share a provider that unpacks to 400 MB. \`exec\` is about as fast as Terragrunt's provider cache,
and writes the same lock files as a plain \`init\`. It starts a Node.js process for each unit, so it can be slower with small providers.
`,
    rows: [
      'without lock files, through the network mirror',
      "without lock files, Terragrunt's provider cache",
      'without lock files, `exec`',
      "with lock files, Terragrunt's provider cache",
      'with lock files, `exec`',
    ].map((row) => [row, 'Many root modules', row]),
  },
  {
    introduction: `### The server

The peer is nginx, with the same files and TLS in the same run. The mirror verifies an archive before it sends it, so a first
download takes longer. \`host\` blocks, \`exec\` and sidecars use the registry protocol. Its download metadata is built for each request, which a client
sends once for each provider.

**nginx is faster on some machines, but \`init\` takes about as long with either server.**
Clients send no token unless a row says so. A request with a token, as in the [company setup](company-setup.md), takes a slower path through the server.
`,
    rows: [
      ['network mirror protocol: throughput of metadata, compared with nginx', 'Metadata', '`VERSION.json` over TLS'],
      ['network mirror protocol: metadata without a token or TLS', 'Metadata', '`VERSION.json`, mirror'],
      ['network mirror protocol: metadata with a token and TLS', 'Metadata with a token', 'with a token'],
      ['registry protocol: throughput of version lists, compared with nginx', 'Metadata', 'registry, `versions`'],
      ['registry protocol: throughput of download metadata, compared with nginx', 'Metadata', 'registry, `download`'],
      ['throughput of cached archives, compared with nginx', 'Cached archives', '8 clients, compared with nginx'],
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
      ['memory when idle', 'Memory', 'idle'],
      ['memory during 200 concurrent `init`s with an empty cache', 'A morning of CI', 'cold, peak memory'],
    ],
  },
]

const SIZING_GUIDES = new Map([
  ['A morning of CI', formatSizingGuide],
  ['A new sidecar', formatSidecarSizing],
])

const TABLE_HEAD = '| | measured |\n|---|---|'

const FIGURES = `# Performance figures

<!-- Written by \`npm run bench -- --write\`: do not edit. -->

These are the measurements behind the [performance](../comparison.md#performance) page. The mirror runs with the options of \`npm start\`. One nginx is the
origin. A second nginx is the peer, with the same files, certificate and TLS 1.3 as the mirror. Each ratio is calculated within one round.
Measurements have two significant digits. Brackets show the range of the rounds.

Ratios depend on the machine. With version 1.2.0, the throughput of \`VERSION.json\` over TLS was 0.48 times that of nginx on an AMD EPYC, and 1.2 times on a 2.0 GHz Xeon.
`

/**
 * Replaces everything after the page's marker. Omits sections that were never measured.
 * @throws Error if a section lacks a row
 */
export function replacePerformanceSummary(page: string, sections: readonly BenchReportSection[]): string {
  const titled = (title: string): BenchReportSection[] => sections.filter((section) => section.title === title)
  const tables = TABLES.flatMap(({ introduction, rows }) => {
    const medians = rows.flatMap(([what, title, start]) =>
      titled(title).map((section) => `| ${what} | ${getRowMeasurement(section, start).replace(/ \[.*?\]/g, '')} |\n`),
    )
    return medians.length === 0 ? [] : `${introduction}\n| case | median |\n|---|---|\n${medians.join('')}`
  })
  const sizing = [...SIZING_GUIDES].flatMap(([title, format]) => titled(title).map(format))
  const titles = [...TABLES.flatMap(({ rows }) => rows.map(([, title]) => title)), ...SIZING_GUIDES.keys()]
  const introduction = formatIntroduction(titles.flatMap(titled))
  return [page.split(MARKER)[0] + MARKER, introduction, ...tables, ...sizing].join('\n')
}

function formatIntroduction(summarized: readonly BenchReportSection[]): string {
  const versions = new Set(summarized.flatMap(({ method }) => RUN_VERSION.exec(method)?.[1] ?? []))
  return `## Performance

These figures are medians for Terramirror ${[...versions].sort().join(' and ')}. The clients, the origin and the mirror shared two cores, over loopback. Speeds on shared machines vary
by a factor of two. [All figures](internals/performance-figures.md) has the ranges and the hardware. Run
\`npm run bench\` to measure on your own machine.

An empty runner has no cached providers, but its tools are already installed. If each job [installs the \`terramirror\` command](ci.md) for \`exec\`,
add a download of 54 MB and 2.7 s of CPU time, as measured with version 1.1.0.
`
}

/** The page with all figures, in Markdown. */
export function formatPerformancePage(sections: readonly BenchReportSection[]): string {
  return [FIGURES, ...sections.map(formatSection)].join('\n')
}

/** The inverse of `formatPerformancePage`, which leaves out the targets. */
export function parsePerformancePage(page: string): BenchReportSection[] {
  const [, ...texts] = page.split('\n## ')
  return texts.map((text) => {
    const [head = '', table = ''] = text.split(`\n\n${TABLE_HEAD}\n`)
    const [title = '', ...method] = head.split('\n\n')
    return { title, method: method.join('\n\n'), rows: table.trim().split('\n').map(parseRow) }
  })
}

function parseRow(line: string): BenchReportRow {
  const cells = line.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll('\\|', '|'))
  const [, what = '', measured = ''] = cells
  return { what, measured }
}

/** Each measured section takes the place of the one with its title, or goes to the end. */
export function mergeReportSections(
  sections: readonly BenchReportSection[],
  measured: readonly BenchReportSection[],
): BenchReportSection[] {
  return [...new Map([...sections, ...measured].map((section) => [section.title, section])).values()]
}

export function formatSectionForTerminal({ title, rows }: BenchReportSection): string {
  const lines = rows.map(({ what, measured, target, met }) => {
    const result = target === undefined ? '' : `  (target ${target}: ${met ? 'met' : 'NOT MET'})`
    return `  ${what.replaceAll('`', '')}: ${measured}${result}`
  })
  return [title, ...lines].join('\n')
}

function formatSection({ title, method, rows }: BenchReportSection): string {
  const lines = rows.map(({ what, measured }) => `| ${what.replaceAll('|', '\\|')} | ${measured} |`)
  return [`## ${title}`, '', method, '', TABLE_HEAD, ...lines, ''].join('\n')
}

/** Which version was measured, when and where, in Markdown. */
export function describeRun(rounds: number): string {
  const [load = ''] = readFileSync('/proc/loadavg', 'utf8').split(' ')
  const facts = [
    `${cpus().length} x ${cpus()[0]?.model.trim()}`,
    `${/\b(?:sha_ni|sha2)\b/.test(readFileSync('/proc/cpuinfo', 'utf8')) ? 'with' : 'no'} SHA extensions`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node.js ${process.versions.node}`,
    readToolVersion('nginx', ['-v']),
    readToolVersion('curl', ['--version']),
    readToolVersion('terraform', ['version']),
  ]
  const date = new Date().toISOString().slice(0, 16).replace('T', ' ')
  return `Terramirror ${packageJson.version}, run of ${date} UTC, \`--rounds ${rounds}\`; load average at the end: ${load}.\n${facts.filter(Boolean).join(' · ')}`
}

/** The first line of a tool's version output. Some tools print it to stderr. */
export function readToolVersion(tool: BenchToolName, args: string[]): string {
  const { stdout, stderr } = spawnSync(resolveToolPath(tool), args, { encoding: 'utf8' })
  const line = `${stdout}${stderr}`.split('\n', 1)[0] ?? ''
  return line.replace(/^nginx version: /, '').split(' (')[0] ?? ''
}
