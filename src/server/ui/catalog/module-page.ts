import { html, raw } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { CachedModule } from '../../../admin-api/inventory.ts'
import { takeEventLoopTurn } from '../../../base/concurrency/event-loop.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { ModuleCallsResult } from '../../mirror/modules/module-calls.ts'
import type { CatalogEntry } from '../../operations/catalog/catalog-entry.ts'
import type { ModuleDocs, ModuleReadme } from '../../operations/catalog/module-docs.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  escapeLongText,
  renderBreakableName,
  renderErrorNotice,
  renderHtmlTable,
  renderSection,
  renderSectionAround,
  renderStatusBadge,
} from '../elements.ts'
import {
  formatFirstCachedDate,
  formatMinimumAgeNotice,
  paginateCatalogVersions,
  renderCachedVersionCount,
  renderCatalogEntryHeader,
  renderShortDigest,
  renderVersionLink,
  selectCatalogVersionFromUrl,
  toTerraformIdentifier,
} from './address-facts.ts'
import { renderVersionBans } from './ban-notices.ts'
import { buildCatalogUrl, type CatalogPageContext } from './catalog-page-context.ts'

const MAX_DEPENDENCIES = 50
const MAX_SNIPPET_INPUTS = 20

type ModuleOutput = ModuleDocs['outputs'][number]

/** A module: its snippet and versions, and the README, inputs, outputs and dependencies of one version. */
export async function renderCatalogModulePage(context: CatalogPageContext, cached: CatalogEntry): Promise<HtmlMarkup> {
  const { catalog, viewer } = context
  const { version, constraint, source } = selectCatalogVersionFromUrl(context, cached)
  const versions = await catalog.details.versions(viewer.filter, cached)
  const [details] = await catalog.details.rows('module', cached.address, version)
  const { docs, failure } = await catalog.details.moduleDocs(cached, version).then(
    (docs) => ({ docs, failure: undefined }),
    (error: unknown) => ({ docs: undefined, failure: renderErrorNotice(context.report(error)) }),
  )
  const calls = details ? toCallsResult(details) : docs?.dependencies
  const dependencyList = calls && (await dependencies(context, calls))
  // Views of one module get their data at the same moment, and a large page takes tens of milliseconds.
  await takeEventLoopTurn()
  const code = `module "${toTerraformIdentifier(cached.path.split('/')[1] ?? '')}" {\n  source  = "${source}"\n  version = "${constraint}"\n${formatRequiredInputs(docs)}}\n`
  const sections = [...(docs ? ['Inputs', 'Outputs'] : []), ...(calls ? ['Dependencies'] : []), 'Versions']
  const facts = {
    ...(details && { 'SHA-256': html`${renderShortDigest(details.digest)} <small>modules are not signed</small>` }),
    Cached: renderCachedVersionCount(cached, versions),
    Sections: html`${sections.map((title, n) => html`${n > 0 && ', '}<a href="#${title.toLowerCase()}">${title}</a>`)}`,
  }
  const { rows, footer } = paginateCatalogVersions(context, versions)
  const versionTable = renderHtmlTable('Versions, newest first', rows, [
    { title: 'Version', cell: (row) => renderVersionLink(context, row) },
    {
      title: 'Cached since',
      cell: (row) =>
        row.availableAt
          ? formatMinimumAgeNotice(row.availableAt)
          : formatFirstCachedDate(row) || renderStatusBadge('open', 'Available'),
    },
    { title: 'Size', style: 'number', cell: ({ items: [item] }) => item && prettyBytes(item.size) },
  ])
  return html`${renderCatalogEntryHeader(context, cached, { kind: 'module', facts, snippet: { caption: 'main.tf', code }, note: ' for modules' })}
${renderReadmeSection(version, failure ?? renderReadme(docs?.readme))}
${docs && documentation(docs, version)}
${dependencyList && renderSection('Dependencies', `Version ${version}`, dependencyList)}
${renderSection('Versions', '', html`${renderVersionBans(context, cached.address)}${versionTable}${footer}`)}`
}

/** The rows of a fleet's bucket have neither calls nor a problem. */
function toCallsResult({ calls, callsProblem }: CachedModule): ModuleCallsResult | undefined {
  return calls === null && callsProblem === undefined ? undefined : { calls, problem: callsProblem }
}

/**
 * Browsers repair invalid nesting, which leaves end tags over. These would close any element around the README that a
 * README may contain too, so there must be no such element, not even a `div`.
 */
function renderReadmeSection(version: string, content: HtmlMarkup): HtmlMarkup {
  return renderSectionAround('README', `Version ${version}`, html`<article class="prose">${content}</article>`)
}

function renderReadme(readme: ModuleReadme | undefined): HtmlMarkup {
  if (readme === undefined) return html`<p class="soft">This version has no README.</p>`
  if ('html' in readme) return html`${raw(readme.html)}`
  if (readme.text === '') return html`<p class="note">The README cannot be shown: ${readme.problem}.</p>`
  return html`<p class="note">This README is shown as plain text, because ${readme.problem}.</p><pre class="plain">${escapeLongText(readme.text)}</pre>`
}

/** As comments, so that the snippet stays valid. A name that is no identifier could add code to it. */
function formatRequiredInputs(docs: ModuleDocs | undefined): string {
  const required =
    docs?.inputs.filter((input) => input.default === undefined && /^[\p{L}\d_-]+$/u.test(input.name)) ?? []
  const lines = required.slice(0, MAX_SNIPPET_INPUTS).map(({ name }) => `  # ${name} =\n`)
  if (required.length > lines.length) lines.push(`  # and ${required.length - lines.length} more\n`)
  return lines.length === 0 ? '' : `\n  # Required inputs:\n${lines.join('')}`
}

async function dependencies(context: CatalogPageContext, { calls, problem }: ModuleCallsResult): Promise<HtmlMarkup> {
  if (calls === null)
    return html`<p class="note">The dependencies of this module are unknown: ${problem}. You can still install it.</p>`
  const caveat = problem !== undefined && html`<p class="note">Some dependencies may be missing here: ${problem}.</p>`
  const wanted = [
    ...calls.providers.map((call) => ({ ...call, kind: 'provider' as const })),
    ...calls.modules.map((call) => ({ ...call, kind: 'module' as const })),
  ]
  if (wanted.length === 0) return caveat || html`<p class="soft">It needs no providers and no registry modules.</p>`
  const rows = []
  for (const call of wanted.slice(0, MAX_DEPENDENCIES)) {
    const found = await context.catalog.find(context.viewer, call.kind, call.source)
    rows.push({ ...call, link: typeof found === 'object' && buildCatalogUrl(context, call.kind, found.address) })
  }
  const list = renderHtmlTable('Providers and modules that it calls', rows, [
    {
      title: 'Name',
      cell: ({ source, link }) =>
        link ? html`<a href="${link}">${renderBreakableName(source)}</a>` : renderBreakableName(source),
    },
    { title: 'Kind', cell: ({ kind }) => kind },
    { title: 'Versions', cell: ({ version }) => (version === null ? 'any' : html`<code>${version}</code>`) },
  ])
  const more =
    wanted.length > rows.length &&
    html`<p class="note">${wanted.length - rows.length} more are not shown. To list all of them, add the module to a configuration, and run <code>terraform init</code> and <code>terraform providers</code>.</p>`
  return html`${list}${more}${caveat}`
}

function documentation(docs: ModuleDocs, version: Version): HtmlMarkup {
  const name = (entry: ModuleOutput, isRequired = false): HtmlMarkup =>
    html`<code>${escapeLongText(entry.name)}</code>${isRequired && html` <small>required</small>`}${entry.isSensitive && html` <small>sensitive</small>`}`
  const description = ({ description }: ModuleOutput) => description && html`<p>${escapeLongText(description)}</p>`
  const source = (label: string, code: string | undefined) =>
    code && html`<dt>${label}</dt><dd><code>${escapeLongText(code)}</code></dd>`
  const inputs = renderHtmlTable('Inputs, the required ones first', docs.inputs, [
    { title: 'Name', cell: (input) => name(input, input.default === undefined) },
    {
      title: 'Description',
      cell: (input) =>
        html`${description(input)}<dl>${source('Type', input.type)}${source('Default', input.default)}</dl>`,
    },
  ])
  const outputs = renderHtmlTable('Outputs', docs.outputs, [
    { title: 'Name', cell: (output) => name(output) },
    { title: 'Description', cell: description },
  ])
  const problems = docs.problems.map((text) => html`<p class="note">${text}</p>`)
  const orNone = (count: number, list: HtmlMarkup, what: string): HtmlMarkup =>
    html`<div class="interface">${count > 0 ? list : problems.length === 0 && html`<p class="soft">This version has no ${what}.</p>`}${problems}</div>`
  return html`${renderSection('Inputs', `Version ${version}`, orNone(docs.inputs.length, inputs, 'inputs'))}
${renderSection('Outputs', `Version ${version}`, orNone(docs.outputs.length, outputs, 'outputs'))}`
}
