import { readFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import packageJson from '../../package.json' with { type: 'json' }
import type { BenchReportSection } from './row.ts'
import { formatSizing } from './sizing.ts'
import { readToolVersion } from './tools.ts'

interface PageSection {
  /** Selects the rows that the page shows. The terminal shows all rows. */
  readonly rows: RegExp
  /** What the figures mean for a reader, in Markdown. */
  readonly reading?: string
}

/** The sections of the page, in order, by their names for `--only`. */
export const PAGE_SECTIONS: Readonly<Record<string, PageSection>> = {
  plain: { rows: /^\w+, lock file, (?!speedup)/ },
  init: {
    rows: /^(?!speedup|no lock file|bare Node|`exec -- true`)/,
    reading: `The client spends most of its time unpacking. A cache of unpacked providers avoids that, but the client still hashes the provider. Every cache therefore saves a smaller
share of the time on a CPU without SHA extensions. An empty runner has no cached providers, but its tools are installed.`,
  },
  roots: {
    rows: /^(?!speedup)/,
    reading:
      "`exec` starts a Node.js process for each unit, so it can be slower than Terragrunt's cache with small providers.",
  },
  documents: {
    rows: /^(?!.*CPU time)(?:`VERSION\.json`|registry)/,
    reading:
      'These ratios compare throughput, so more is better. `host` blocks, `exec` and sidecars use the registry protocol, where a client requests `download` once for each provider.',
  },
  routes: { rows: /^(?!.*compared)/ },
  token: { rows: /./ },
  archives: { rows: /compared with nginx|^8 clients/, reading: 'These ratios compare throughput, so more is better.' },
  cold: {
    rows: /compared with (?!1 client)|p99, fast origin/,
    reading: 'These ratios compare times, so less is better.',
  },
  requests: { rows: /./ },
  memory: { rows: /^(?!.*(?:compared|above idle))/ },
  clients: { rows: /^(?!.*above idle)/ },
  stock: { rows: /inventory|memory|page of 100|^a search$/ },
  seed: { rows: /^5 GB.*: (?:time until ready|written|peak memory|restart|compared)/ },
  morning: { rows: /rate compared|CPU time|peak memory|^cached, `init`s/ },
  sidecar: { rows: /whole job|compared with|peak memory/ },
}

/**
 * `docs/performance.md`.
 * @param run what `describeRun` returns
 * @param measured the sections of that run, by name
 * @throws Error if the run lacks a section or a row that the page needs
 */
export function formatPerformancePage(run: string, measured: ReadonlyMap<string, BenchReportSection>): string {
  const getSection = (name: string): BenchReportSection => {
    const section = measured.get(name)
    if (section === undefined) throw new Error(`the section ${name} was not measured`)
    return section
  }
  const introduction = `# Performance

<!-- Written by \`npm run bench -- --write\`, from test/bench/performance-page.ts: do not edit. -->

${run}

The clients, the origin and the mirror share that machine, over loopback. One nginx is the origin. A second nginx, the **peer**, is what the mirror is compared with.
The peer has the same files and certificate as the mirror, and also uses TLS 1.3.
Each figure is a median, with the range of the rounds in brackets. Each ratio is calculated within one round.
A **floor** is the least that a task can cost, such as the time that bare Node.js takes for the same download. Each section defines its floor.
Times and ratios can differ by a factor of two on another machine, so run \`npm run bench\` on yours. The [comparison](comparison.md#side-by-side) has other mirrors.
`
  const sizing = formatSizing(getSection('morning'), getSection('sidecar'))
  const sections = Object.entries(PAGE_SECTIONS).map(([name, onPage]) => formatSection(getSection(name), onPage))
  return [introduction, sizing, ...sections].join('\n')
}

function formatSection({ title, method, rows }: BenchReportSection, onPage: PageSection): string {
  const shown = rows.filter(({ what }) => onPage.rows.test(what))
  if (shown.length === 0) throw new Error(`the section "${title}" has no row that matches ${onPage.rows}`)
  const lines = shown.map(({ what, measured }) => `| ${what} | ${measured} |`)
  const table = ['| | measured |', '|---|---|', ...lines].join('\n')
  const paragraphs = [`## ${title}`, method, table, onPage.reading].filter((paragraph) => paragraph !== undefined)
  return `${paragraphs.join('\n\n')}\n`
}

/** Which version was measured, when and where, in Markdown. */
export function describeRun(rounds: number): string {
  const hasShaExtensions = /\b(?:sha_ni|sha2)\b/.test(readFileSync('/proc/cpuinfo', 'utf8'))
  const facts = [
    `${cpus().length} x ${cpus()[0]?.model.trim()}`,
    `${hasShaExtensions ? 'with' : 'no'} SHA extensions`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node.js ${process.versions.node}`,
    readToolVersion('nginx', ['-v']),
    readToolVersion('curl', ['--version']),
    readToolVersion('terraform', ['version']),
  ]
  const date = new Date().toISOString().slice(0, 10)
  return `These figures are from one run of \`npm run bench -- --rounds ${rounds} --write\` with Terramirror ${packageJson.version}, on ${date}:\n${facts.join(' · ')}.`
}
