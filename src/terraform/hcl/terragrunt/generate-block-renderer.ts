import {
  createForLoopScopes,
  evaluateExpression,
  findDefiningExpression,
  type ScopedHclExpression,
} from '../evaluation.ts'
import { withHclEvaluationBudget } from '../evaluation-budget.ts'
import { joinHclStringsWithinLimit, sortedHclObjectMembers } from '../functions.ts'
import { type HclExpression, isExpressionKind } from '../hcl-body.ts'
import { asHclString, HclNotConstantError, type HclValue, isHclObject, tryEvaluateHcl } from '../value.ts'
import type { TerragruntConditionAssumptions } from './assumptions.ts'
import { loadTemplateFile } from './functions.ts'
import { type InterpolationInitRelevance, TerragruntGeneratedHclPruner } from './generated-hcl-filter.ts'

/** Stands for an unknown value. No scope has this name, so whatever refers to the value is unknown too. */
const UNKNOWN = 'generated_value'
const UNKNOWN_IN_STRING = `\${${UNKNOWN}}`
/** Among settings, a line that may be an argument that affects `init`. `\0` stands for an interpolation. */
const MAY_AFFECT_INIT = /(?:^|\n)[ \t]*(?:\0|(?:version|alias|provider)\b)/
/** The paths of members in the JSON syntax that cannot affect `init`. */
const JSON_SETTING =
  /^\/(?:provider\/[^/]+\/(?!version$|alias$)|(?:resource|data|ephemeral|action)\/[^/]+\/[^/]+\/(?!provider$)|terraform\/(?!required_providers)|output\/)/

/**
 * Generates only the parts of a file that can affect `init`. The rest is often unknown, and evaluating it would send
 * the files that hold its secrets to the mirror.
 */
export class GenerateBlockRenderer {
  /** Undefined in the JSON syntax, which has `json` instead. */
  readonly hclFilter: TerragruntGeneratedHclPruner | undefined
  json = ''
  length = 0
  /** Why a part that may declare a provider or call a module is missing. */
  gap: HclNotConstantError | undefined
  /** Why a value is unknown. That matters only if something needs the value. */
  unknown: HclNotConstantError | undefined
  /** Why a line is missing among the settings of a provider or resource. It rarely sets `version` or `provider`. */
  unknownSetting: HclNotConstantError | undefined
  readonly #assumptions: TerragruntConditionAssumptions
  #names = 0
  #isInJsonString = false
  #isAfterColon = false

  /** @throws HclNotConstantError if the evaluation takes too long */
  constructor(contents: ScopedHclExpression, syntax: 'hcl' | 'json', assumptions: TerragruntConditionAssumptions) {
    this.hclFilter = syntax === 'hcl' ? new TerragruntGeneratedHclPruner() : undefined
    this.#assumptions = assumptions
    this.#write(contents)
  }

  #write(part: ScopedHclExpression): void {
    withHclEvaluationBudget(() => {
      const { expression, scope } = part
      if (typeof expression === 'string') return this.#append(expression)
      if (isExpressionKind(expression, 'template')) {
        for (const each of expression.parts) this.#write({ expression: each, scope })
        return
      }
      const relevance = this.#getRelevance(expression)
      if (relevance === 'name') this.#append(`name${++this.#names}`)
      else if (relevance === 'value') this.hclFilter?.defer(() => this.#evaluateLater(part))
      else if (
        relevance === 'needed' ||
        MAY_AFFECT_INIT.test(withHclEvaluationBudget(() => collectLiteralText(expression)))
      ) {
        const parts = tryEvaluateHcl(() => this.#splitIntoParts(findDefiningExpression(part)))
        if (!(parts instanceof HclNotConstantError)) for (const each of parts) this.#write(each)
        else if (relevance === 'needed') this.#appendUnknown(parts)
        else this.unknownSetting ??= parts
      }
    })
  }

  #getRelevance(expression: HclExpression): InterpolationInitRelevance {
    if (this.hclFilter === undefined) return 'needed'
    const { relevance, endsWithLine } = this.hclFilter
    // A directive may begin in one statement or comment, and contain the next ones.
    const hasStatements =
      relevance === 'value' &&
      endsWithLine &&
      /\n[ \t]*\S/.test(withHclEvaluationBudget(() => collectLiteralText(expression)))
    return hasStatements ? 'needed' : relevance
  }

  /**
   * Splits a text into parts, so that an unknown part does not affect the others.
   * @throws HclNotConstantError
   */
  #splitIntoParts({ expression, scope }: ScopedHclExpression): ScopedHclExpression[] {
    const only = (part: HclExpression) => [{ expression: part, scope }]
    if (isExpressionKind(expression, 'template')) return only(expression)
    if (isExpressionKind(expression, 'condition'))
      return only(this.#assumptions.holds({ expression: expression.test, scope }) ? expression.yes : expression.no)
    const { name = '', args = [] } = isExpressionKind(expression, 'call') && !expression.spreads ? expression : {}
    const [first = null, second = null] = args
    if (name === 'templatefile')
      return [loadTemplateFile(scope, evaluateExpression(first, scope), evaluateExpression(second, scope))]
    if (name === 'format' && typeof first === 'string' && !/%[^sv]/.test(first))
      return first.split(/%[sv]/).flatMap((text, index) => [...only(text), ...only(args[index + 1] ?? '')])
    if (this.hclFilter?.startsStatement ?? this.json === '') {
      // Between statements, whitespace makes no difference.
      if (/^(?:trimspace|chomp|indent)$/.test(name)) return only(args.at(-1) ?? null)
      if (name === 'jsonencode' && !this.hclFilter)
        return only(this.#encode(() => evaluateExpression(first, scope), ''))
    }
    const items = name === 'join' && args.length === 2 ? this.#listItems({ expression: second, scope }) : undefined
    return (
      items?.flatMap((item) => [...only(first), item]).slice(1) ??
      only(asHclString(evaluateExpression(expression, scope)))
    )
  }

  /** The items of a list, if its expression shows them. */
  #listItems(list: ScopedHclExpression): ScopedHclExpression[] | undefined {
    const { expression, scope } = findDefiningExpression(list)
    if (isExpressionKind(expression, 'list')) return expression.items.map(({ value }) => ({ expression: value, scope }))
    if (!isExpressionKind(expression, 'for') || expression.key !== undefined) return undefined
    const scopes = tryEvaluateHcl(() => createForLoopScopes(expression, scope))
    if (!(scopes instanceof HclNotConstantError))
      return scopes.map((inner) => ({ expression: expression.value, scope: inner }))
    // An unknown collection is empty, or one unknown element stands for all of them.
    if (!this.#assumptions.holds({ expression: expression.collection, scope })) return []
    const names = new Map(scope.names)
    for (const name of [expression.valueName, expression.keyName ?? expression.valueName]) {
      names.set(name, () => {
        throw scopes
      })
    }
    return [{ expression: expression.value, scope: { ...scope, names } }]
  }

  #encode(member: () => HclValue, path: string): string {
    const value = JSON_SETTING.test(path) ? null : tryEvaluateHcl(member)
    if (value instanceof HclNotConstantError) {
      this.unknown ??= value
      return JSON.stringify(UNKNOWN_IN_STRING)
    }
    const encode = (inner: () => HclValue, below: string) =>
      withHclEvaluationBudget(() => this.#encode(inner, path + below))
    if (Array.isArray(value))
      return `[${joinHclStringsWithinLimit(
        value.map((item) => encode(() => item, '')),
        ',',
      )}]`
    if (!isHclObject(value)) return JSON.stringify(value)
    const members = sortedHclObjectMembers(value).map(
      ([name, inner]) => `${JSON.stringify(name)}:${encode(inner, `/${name}`)}`,
    )
    return `{${joinHclStringsWithinLimit(members, ',')}}`
  }

  #evaluateLater({ expression, scope }: ScopedHclExpression): string {
    const text = tryEvaluateHcl(() => asHclString(evaluateExpression(expression, scope)))
    if (!(text instanceof HclNotConstantError)) return text
    this.unknown ??= text
    throw text
  }

  #append(text: string): void {
    this.length += withHclEvaluationBudget(() => text).length
    this.hclFilter?.append(text)
    if (this.hclFilter !== undefined) return
    this.json += text
    if (text.trim() !== '') this.#isAfterColon = text.trimEnd().endsWith(':')
    for (const [mark] of text.matchAll(/\\.|"/g)) if (mark === '"') this.#isInJsonString = !this.#isInJsonString
  }

  #appendUnknown(cause: HclNotConstantError): void {
    this.unknown ??= cause
    if (this.hclFilter !== undefined) {
      this.gap ??= cause
      if (!this.hclFilter.startsStatement) this.#append(this.hclFilter.isInString ? UNKNOWN_IN_STRING : UNKNOWN)
    } else if (this.#isInJsonString) this.#append(UNKNOWN_IN_STRING)
    else if (this.#isAfterColon) this.#append(JSON.stringify(UNKNOWN_IN_STRING))
    else this.gap ??= cause
  }
}

/** All the text that a part of a template has in any of its branches, with `\0` for each interpolation. */
function collectLiteralText(part: HclExpression): string {
  if (typeof part === 'string') return part
  if (isExpressionKind(part, 'template')) return part.parts.map(collectLiteralText).join('')
  if (isExpressionKind(part, 'condition')) return `${collectLiteralText(part.yes)}\n${collectLiteralText(part.no)}`
  const [, loop = null] = isExpressionKind(part, 'call') && part.name === 'join' ? part.args : []
  return isExpressionKind(loop, 'for') ? collectLiteralText(loop.value) : '\0'
}
