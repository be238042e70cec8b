import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { AuditLogLine } from '../../../admin-api/audit.ts'
import { pluralize } from '../../../base/plural.ts'
import { readAuditTarget, TARGET_WORDS } from '../../operations/audit/audit-target.ts'
import { chooseAuditVerb } from '../../operations/audit/audit-verb.ts'
import type { HtmlMarkup } from '../code-block.ts'
import type { HtmlContent } from '../elements.ts'
import { buildConsoleUrl, type ConsolePageContext, renderItemLink } from './console-page.ts'

/** What an option says if it is set. Defaults are left out. */
const OPTIONS: Readonly<Record<string, (value: string) => HtmlContent>> = {
  accept: () => 'accepting changed files',
  after: () => 'without what an earlier export has',
  allowIncompleteSets: () => 'without what failed warms have added',
  allowMissing: (patterns) => `allowing ${patterns} to be missing`,
  cause: (cause) => `at a ${cause}`,
  force: () => 'with force',
  forget: () => 'including the checksums',
  layout: (layout) => layout === 'mirror' && 'as a providers mirror directory',
  'no-strict': () => 'accepting a partial result',
  pin: (name) => html`for ${renderPinSet(name)}`,
  pins: (name) => html`from ${renderPinSet(name)}`,
  platforms: (platforms) => `for ${platforms === '*' ? 'all platforms' : platforms}`,
  prefix: (prefix) => `whose names start with ${prefix}`,
  scope: (scope) => scope === 'replica' && 'of this replica only',
  since: (time) => `cached since ${time}`,
  upgradeFrom: (version) => `with the upgrade from ${version}`,
}
/** The target of a request that was rejected before it was read is its path. */
const ROUTE =
  /^(?:packages|modules|pins|jobs)\/|^(?:warm|verify|refresh|purge|repositories|(?:im|ex)port\S*|(?:un)?publish)$/
const PURGE_TOTALS = new RegExp(`: (\\d+) items?, (\\d+)${TARGET_WORDS.bytes}$`)

/** Says what an entry records. */
export function renderAuditSentence(context: ConsolePageContext, line: AuditLogLine): HtmlMarkup {
  const { subject, job, options } = readAuditTarget(line)
  const phrases = Object.entries(options).flatMap(([option, value]) => {
    const name = value === false ? `no-${option}` : option
    const phrase = value !== '' && Object.hasOwn(OPTIONS, name) && OPTIONS[name]?.([value].flat().join(', '))
    return phrase ? [html`, ${phrase}`] : []
  })
  const verb = chooseAuditVerb(line)
  const object = renderObject(context, line, subject)
  return html`${verb}${object && html` ${object}`}${phrases}${line.unchanged && ', which changed nothing'}${job && html` (${renderJob(job)})`}`
}

function renderObject(context: ConsolePageContext, { action, result }: AuditLogLine, target: string): HtmlContent {
  const name = result === 'done' ? target : target.replace(ROUTE, '')
  if (action === 'clearWanted') {
    const lines = target.startsWith(TARGET_WORDS.wanted) && target.slice(TARGET_WORDS.wanted.length)
    return lines ? `${lines} from the wanted list` : 'the wanted list'
  }
  if (name === '' || action === 'configure' || action === 'importSeed') return name
  if (action === 'cancelJob') return renderJob(name)
  if (/pin$/.test(action) && !name.includes('/')) return renderPinSet(name)
  if (name === target && /^\S[^\s/]*\/\S[^\s/]*\/\S+(?: \S+){0,2}$/.test(name)) return renderItemLink(context, name)
  return name
    .replace(/\b1 (provider|module|item|(?:lock )?file)s\b/g, '1 $1')
    .replace(PURGE_TOTALS, (_, items, bytes) => ` (${pluralize(Number(items), 'item')}, ${prettyBytes(Number(bytes))})`)
}

function renderJob(id: string): HtmlMarkup {
  return html`<a class="short" href="${buildConsoleUrl('job', { id })}">job ${id}</a>`
}

function renderPinSet(name: string): HtmlMarkup {
  const namesSeveral = name.includes(', ') || name.includes('*')
  return namesSeveral
    ? html`the sets ${name}`
    : html`the set <a href="${buildConsoleUrl('pin-set', { name })}">${name}</a>`
}
