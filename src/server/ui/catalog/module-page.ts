import { html } from 'hono/html'
import type { Fixed } from '../../../admin-api/common.ts'
import type { ModuleCalls } from '../../../admin-api/stock.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { CachedAddress } from '../../operations/catalog/cached-address.ts'
import type { ModuleDocs } from '../../operations/catalog/module-docs.ts'
import type { Markup } from '../code-block.ts'
import { badge, breakable, errorNotice, section, table } from '../elements.ts'
import { formatSize } from '../state-line.ts'
import {
  cachedFact,
  firstCached,
  identifier,
  listVersions,
  selectVersion,
  shortDigest,
  subject,
  versionLink,
  waitingText,
} from './address-facts.ts'
import { type CatalogVisit, catalogLink } from './catalog-visit.ts'
import { renderReadme } from './readme.ts'

const MAX_DEPENDENCIES = 50
const MAX_PROBLEMS = 10

type ModuleOutput = ModuleDocs['outputs'][number]

/** A module: its snippet and versions, and the inputs, outputs, dependencies and README of one version. */
export async function modulePage(visit: CatalogVisit, cached: CachedAddress): Promise<Markup> {
  const { catalog, viewer } = visit
  const { version, constraint, source } = selectVersion(visit, cached)
  const versions = await catalog.details.versions(viewer.filter, cached)
  const [details] = await catalog.details.rows('module', cached.address, version)
  const { docs, failure } = await catalog.details.moduleDocs(cached, version).then(
    (docs) => ({ docs, failure: undefined }),
    (error: unknown) => ({ docs: undefined, failure: errorNotice(visit.report(error)) }),
  )
  const readme = docs?.readme
    ? html`<div class="prose">${await renderReadme(docs.readme)}</div>`
    : html`<p class="soft">This version has no README.</p>`
  const calls = details?.calls ?? docs?.calls
  const code = `module "${identifier(cached.path.split('/')[1] ?? '')}" {\n  source  = "${source}"\n  version = "${constraint}"\n}\n`
  const facts = {
    ...(details && { 'SHA-256': html`${shortDigest(details.digest)} <small>modules are not signed</small>` }),
    Cached: cachedFact(cached, versions),
    ...(docs?.readme && { Documentation: html`<a href="#readme">README</a>` }),
  }
  const { rows, footer } = listVersions(visit, versions)
  const versionTable = table('Versions, newest first', rows, [
    { title: 'Version', cell: (row) => versionLink(visit, row) },
    {
      title: 'Cached since',
      cell: (row) => (row.availableAt ? waitingText(row.availableAt) : firstCached(row) || badge('open', 'Available')),
    },
    { title: 'Size', style: 'number', cell: ({ items: [item] }) => item && formatSize(item.size) },
  ])
  return html`${subject(visit, cached, { kind: 'module', facts, snippet: { caption: 'main.tf', code }, note: ' for modules' })}
${calls && section('Dependencies', `Version ${version}`, await dependencies(visit, calls))}
${section('Versions', '', html`${versionTable}${footer}`)}
${docs && documentation(docs, version)}
${section('README', `Version ${version}`, failure ?? readme)}`
}

async function dependencies(visit: CatalogVisit, calls: Fixed<ModuleCalls>): Promise<Markup> {
  const wanted = [
    ...calls.providers.map((call) => ({ ...call, kind: 'provider' as const })),
    ...calls.modules.map((call) => ({ ...call, kind: 'module' as const })),
  ]
  if (wanted.length === 0) return html`<p class="soft">It needs no providers and no registry modules.</p>`
  const rows = []
  for (const call of wanted.slice(0, MAX_DEPENDENCIES)) {
    const found = await visit.catalog.find(visit.viewer, call.kind, call.source)
    rows.push({ ...call, link: typeof found === 'object' && catalogLink(visit, call.kind, found.address) })
  }
  const list = table('Providers and modules that it calls', rows, [
    {
      title: 'Name',
      cell: ({ source, link }) => (link ? html`<a href="${link}">${breakable(source)}</a>` : breakable(source)),
    },
    { title: 'Kind', cell: ({ kind }) => kind },
    { title: 'Versions', cell: ({ version }) => (version === null ? 'any' : html`<code>${version}</code>`) },
  ])
  return html`${list}${wanted.length > rows.length && html`<p class="note">${wanted.length - rows.length} more are not shown.</p>`}`
}

function documentation(docs: ModuleDocs, version: Version): Markup {
  const name = (entry: ModuleOutput, isRequired = false): Markup =>
    html`<code>${entry.name}</code>${isRequired && html` <small>required</small>`}${entry.isSensitive && html` <small>sensitive</small>`}`
  const description = ({ description }: ModuleOutput) => description && html`<p>${description}</p>`
  const source = (label: string, code: string | undefined) =>
    code && html`<dt>${label}</dt><dd><code>${code}</code></dd>`
  const inputs = table('Inputs, the required ones first', docs.inputs, [
    { title: 'Name', cell: (input) => name(input, input.default === undefined) },
    {
      title: 'Description',
      cell: (input) =>
        html`${description(input)}<dl>${source('Type', input.type)}${source('Default', input.default)}</dl>`,
    },
  ])
  const outputs = table('Outputs', docs.outputs, [
    { title: 'Name', cell: (output) => name(output) },
    { title: 'Description', cell: description },
  ])
  const problems = docs.problems.slice(0, MAX_PROBLEMS).map((text) => html`<p class="note">${text}</p>`)
  const orNone = (count: number, list: Markup, what: string): Markup =>
    html`<div class="interface">${count > 0 ? list : problems.length === 0 && html`<p class="soft">This version has no ${what}.</p>`}${problems}</div>`
  return html`${section('Inputs', `Version ${version}`, orNone(docs.inputs.length, inputs, 'inputs'))}
${section('Outputs', `Version ${version}`, orNone(docs.outputs.length, outputs, 'outputs'))}`
}
