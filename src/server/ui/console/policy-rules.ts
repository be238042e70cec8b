import { html } from 'hono/html'
import { expandExclusion } from '../../../terraform/protocol/ban-reason.ts'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import { formatVersionConstraint } from '../../../terraform/protocol/versions/version-constraint.ts'
import type { RedactedAccessRules } from '../../operations/access-rules/access-rules.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { type HtmlContent, renderBreakableName, renderLines, renderStatusBadge } from '../elements.ts'
import { formatCountWithNoun, formatDate, formatTimeOfDay } from '../format.ts'

const UNITS_MS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1_000 }

type Policy = NonNullable<RedactedAccessRules['global']>

/** `holders` says whom the policy applies to. */
export function renderPolicyRules(policy: Policy, holders: string): HtmlMarkup {
  // In a list of bans, "All" would read as if everything were banned.
  const describe = policy.importedFrom ? describeExclusions : describeSelection
  const rules: Record<Exclude<keyof Policy, 'name'>, [label: string, HtmlContent]> = {
    importedFrom: ['From mirror', policy.importedFrom && describeSource(policy.importedFrom)],
    enforce: [
      'Mode',
      !policy.enforce && renderStatusBadge('warning', 'Not enforced: it only reports what it would hide'),
    ],
    providers: ['Providers', describe(policy.providers)],
    modules: ['Modules', describe(policy.modules)],
    git: ['Git repositories', describe(policy.git)],
    programs: ['Programs', describe(policy.programs)],
    versions: [
      policy.importedFrom ? 'Allowed versions' : 'Versions',
      renderLines(policy.versions.map(describeVersions)),
    ],
    minimumAge: ['Minimum age', policy.minimumAge > 0 && formatWait(policy.minimumAge)],
    minimumAgeFor: ['Age exceptions', renderLines(policy.minimumAgeFor.map(describeAgeException))],
    ageFromFirstSeen: ['Versions without a date', policy.ageFromFirstSeen && 'Age from when the mirror first saw them'],
    preReleases: ['Pre-releases', !policy.preReleases && 'Denied'],
    signers: ['Signers', renderLines(policy.signers.map(describeSigners))],
  }
  const rows = [['Applies to', holders], ...Object.values(rules)]
  return html`<dl class="rules">${rows.map(([label, rule]) => rule && html`<dt>${label}</dt><dd>${rule}</dd>`)}</dl>`
}

function describeSource({ mirror, exportedAt }: NonNullable<Policy['importedFrom']>): HtmlMarkup {
  const time = Date.parse(exportedAt)
  return html`<code>${renderBreakableName(mirror)}</code>, exported ${formatDate(time)} ${formatTimeOfDay(time)}`
}

function renderReason(reason: string | undefined): HtmlContent {
  return reason && html` (reason: ${reason})`
}

function describeVersions({ pattern, constraint, reason }: Policy['versions'][number]): HtmlMarkup {
  return html`${renderPolicyPattern(pattern)}: <code>${formatVersionConstraint(constraint)}</code>${renderReason(reason)}`
}

function describeAgeException({ pattern, version, age }: Policy['minimumAgeFor'][number]): HtmlMarkup {
  return html`${renderPolicyPattern(pattern)}${version && ` ${version}`}: ${formatWait(age)}`
}

function describeSigners({ pattern, keys }: Policy['signers'][number]): HtmlMarkup {
  return html`${renderPolicyPattern(pattern)}: <code>${keys.join(', ')}</code>`
}

function describeSelection(selection: Policy['git']): HtmlContent {
  if (selection === undefined) return 'None'
  const { include, exclude } = selection
  const list = (entries: typeof exclude) =>
    entries
      .map(expandExclusion)
      .map(
        ({ pattern, reason }, index) =>
          html`${index > 0 && ', '}${renderPolicyPattern(pattern)}${renderReason(reason)}`,
      )
  return html`${include ? html`Only ${list(include)}` : 'All'}${exclude.length > 0 && html`, except ${list(exclude)}`}`
}

function describeExclusions(selection: Policy['git']): HtmlContent {
  const exclusions = (selection?.exclude ?? []).map(expandExclusion)
  return renderLines(
    exclusions.map(({ pattern, reason }) => html`${renderPolicyPattern(pattern)} is excluded${renderReason(reason)}`),
  )
}

/** Exact, unlike `formatDuration`. */
function formatWait(ms: number): string {
  const [unit, size] = Object.entries(UNITS_MS).find(([, each]) => ms % each === 0) ?? ['millisecond', 1]
  return ms === 0 ? 'no wait' : formatCountWithNoun(ms / size, unit)
}

/** A pattern as it is written in the configuration. */
export function renderPolicyPattern(pattern: string): HtmlMarkup {
  return html`<code>${renderBreakableName(findMirroredProgramByAddress(pattern)?.name ?? pattern)}</code>`
}
