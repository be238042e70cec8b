import { html } from 'hono/html'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { ExplainFinding } from '../../../admin-api/explain.ts'
import { VERIFICATION_ERROR_CODES } from '../../../base/errors.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { renderStatusIcon } from './icon.ts'
import { renderLogMessageAsHtml } from './message.ts'

const VERIFICATION_QUESTION = 'Was it verified?'
const ORIGIN_QUESTION = 'What does its origin say now?'
/** The mirror's checks in order, each with the topics of its findings. Any other topic is about the origin. */
const QUESTIONS: Readonly<Record<string, readonly string[]>> = {
  'Is it allowed here?': ['policy'],
  'Does its origin list it?': ['list'],
  [VERIFICATION_QUESTION]: ['release', 'platform', 'trust'],
  'Is it cached?': ['archive', 'first copy', 'repository', 'ref'],
  [ORIGIN_QUESTION]: [],
}
const SEVERITY = {
  ok: 'ok',
  missing: 'off',
  stale: 'warn',
  changed: 'warn',
  hidden: 'bad',
  refused: 'bad',
  damaged: 'bad',
} as const

type Severity = (typeof SEVERITY)[keyof typeof SEVERITY]

export function getWorstExplainFindingSeverity(findings: readonly DeepReadonly<ExplainFinding>[]): Severity {
  const levels = findings.map(({ about, verdict, code, isPartial }) => {
    if (isPartial) return 'ok'
    // An old version list is normal. If its origin fails, another finding says so.
    if (about === 'list' && code === undefined && verdict === 'stale') return 'ok'
    // One malformed entry of a list leaves its other versions available.
    if (about === 'list' && code === undefined && verdict === 'refused') return 'warn'
    return SEVERITY[verdict]
  })
  return (['bad', 'warn', 'ok'] as const).find((level) => levels.includes(level)) ?? 'off'
}

/** True for a bad signature, checksum or archive. False for a republished version, whose first copy is served. */
export function isVerificationFailure({ code }: { readonly code?: string | undefined }): boolean {
  return code !== 'RELEASE_CHANGED' && VERIFICATION_ERROR_CODES.some((each) => each === code)
}

function questionOf(finding: DeepReadonly<ExplainFinding>, hasRelease: boolean): string {
  const { about, part, verdict } = finding
  if (verdict === 'changed') return ORIGIN_QUESTION
  // With a verified release, the failure is about what the origin offers now.
  if (isVerificationFailure(finding) && !hasRelease) return VERIFICATION_QUESTION
  return Object.entries(QUESTIONS).find(([, topics]) => topics.includes(part?.kind ?? about))?.[0] ?? ORIGIN_QUESTION
}

/** The findings of an explanation, under the questions that they answer. */
export function renderExplanationSteps(findings: readonly DeepReadonly<ExplainFinding>[]): HtmlMarkup {
  const hasRelease = findings.some(({ about, verdict }) => about === 'release' && verdict === 'ok')
  const byQuestion = Map.groupBy(findings, (finding) => questionOf(finding, hasRelease))
  return html`<ol class="steps">${Object.keys(QUESTIONS).map((question) => {
    const facts = byQuestion.get(question)
    if (facts === undefined) return false
    // Platforms often share one text.
    const lines = [...Map.groupBy(facts, ({ text }) => text)].map(([text, group]) => {
      const parts = group.flatMap(({ part }) => part?.name ?? [])
      const signer = group[0]?.authentication
      const details = [parts.join(', '), group[0]?.code].filter(Boolean)
      const detailLabels = details.map((detail) => html`<small><code>${detail}</code></small> `)
      const signature = signer?.rule === 'signed-checksums' && html`<small>signed by ${signer.signer.userId}</small>`
      return html`<p>${renderLogMessageAsHtml(text)} ${detailLabels}${signature}</p>`
    })
    const severity = getWorstExplainFindingSeverity(facts)
    return html`<li class="${severity}">${renderStatusIcon(severity)}<div><h3>${question}</h3>${lines}</div></li>`
  })}</ol>`
}
