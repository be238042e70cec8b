import { type Definition, evaluate, findDefinition, loopScopes } from '../evaluation.ts'
import { metered } from '../evaluation-budget.ts'
import { joinWithinLimit, sortedMembers } from '../functions.ts'
import { type Expression, isKind } from '../hcl-body.ts'
import { asString, attempt, isObject, NotConstant, type Value } from '../value.ts'
import type { Assumptions } from './assumptions.ts'
import { openTemplate } from './functions.ts'
import { Outline, type Position } from './outline.ts'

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
export class GeneratedContents {
  /** Undefined in the JSON syntax, which has `json` instead. */
  readonly outline: Outline | undefined
  json = ''
  length = 0
  /** Why a part that may declare a provider or call a module is missing. */
  gap: NotConstant | undefined
  /** Why a value is unknown. That matters only if something needs the value. */
  unknown: NotConstant | undefined
  readonly #assumptions: Assumptions
  #names = 0
  #isInJsonString = false
  #isAfterColon = false

  /** @throws NotConstant if the evaluation takes too long */
  constructor(contents: Definition, syntax: 'hcl' | 'json', assumptions: Assumptions) {
    this.outline = syntax === 'hcl' ? new Outline() : undefined
    this.#assumptions = assumptions
    this.#write(contents)
  }

  #write(part: Definition): void {
    metered(() => {
      const { expression, scope } = part
      if (typeof expression === 'string') return this.#append(expression)
      if (isKind(expression, 'template')) {
        for (const each of expression.parts) this.#write({ expression: each, scope })
        return
      }
      const position = this.#positionOf(expression)
      if (position === 'name') this.#append(`name${++this.#names}`)
      else if (position === 'value') this.outline?.defer(() => this.#evaluateLater(part))
      else if (position === 'needed' || MAY_AFFECT_INIT.test(metered(() => collectLiteralText(expression)))) {
        const parts = attempt(() => this.#splitIntoParts(findDefinition(part)))
        if (!(parts instanceof NotConstant)) for (const each of parts) this.#write(each)
        else if (position === 'needed') this.#appendUnknown(parts)
      }
    })
  }

  #positionOf(expression: Expression): Position {
    if (this.outline === undefined) return 'needed'
    const { position, endsWithLine } = this.outline
    // A directive may begin in one statement or comment, and contain the next ones.
    const hasStatements =
      position === 'value' && endsWithLine && /\n[ \t]*\S/.test(metered(() => collectLiteralText(expression)))
    return hasStatements ? 'needed' : position
  }

  /**
   * Splits a text into parts, so that an unknown part does not affect the others.
   * @throws NotConstant
   */
  #splitIntoParts({ expression, scope }: Definition): Definition[] {
    const only = (part: Expression) => [{ expression: part, scope }]
    if (isKind(expression, 'template')) return only(expression)
    if (isKind(expression, 'condition'))
      return only(this.#assumptions.holds({ expression: expression.test, scope }) ? expression.yes : expression.no)
    const { name = '', args = [] } = isKind(expression, 'call') && !expression.spreads ? expression : {}
    const [first = null, second = null] = args
    if (name === 'templatefile') return [openTemplate(scope, evaluate(first, scope), evaluate(second, scope))]
    if (name === 'format' && typeof first === 'string' && !/%[^sv]/.test(first))
      return first.split(/%[sv]/).flatMap((text, index) => [...only(text), ...only(args[index + 1] ?? '')])
    if (this.outline?.startsStatement ?? this.json === '') {
      // Between statements, whitespace makes no difference.
      if (/^(?:trimspace|chomp|indent)$/.test(name)) return only(args.at(-1) ?? null)
      if (name === 'jsonencode' && !this.outline) return only(this.#encode(() => evaluate(first, scope), ''))
    }
    const items = name === 'join' && args.length === 2 ? this.#listItems({ expression: second, scope }) : undefined
    return items?.flatMap((item) => [...only(first), item]).slice(1) ?? only(asString(evaluate(expression, scope)))
  }

  /** The items of a list, if its expression shows them. */
  #listItems(list: Definition): Definition[] | undefined {
    const { expression, scope } = findDefinition(list)
    if (isKind(expression, 'list')) return expression.items.map(({ value }) => ({ expression: value, scope }))
    if (!isKind(expression, 'for') || expression.key !== undefined) return undefined
    const scopes = attempt(() => loopScopes(expression, scope))
    if (!(scopes instanceof NotConstant)) return scopes.map((inner) => ({ expression: expression.value, scope: inner }))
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

  #encode(member: () => Value, path: string): string {
    const value = JSON_SETTING.test(path) ? null : attempt(member)
    if (value instanceof NotConstant) {
      this.unknown ??= value
      return JSON.stringify(UNKNOWN_IN_STRING)
    }
    const encode = (inner: () => Value, below: string) => metered(() => this.#encode(inner, path + below))
    if (Array.isArray(value))
      return `[${joinWithinLimit(
        value.map((item) => encode(() => item, '')),
        ',',
      )}]`
    if (!isObject(value)) return JSON.stringify(value)
    const members = sortedMembers(value).map(([name, inner]) => `${JSON.stringify(name)}:${encode(inner, `/${name}`)}`)
    return `{${joinWithinLimit(members, ',')}}`
  }

  #evaluateLater({ expression, scope }: Definition): string {
    const text = attempt(() => asString(evaluate(expression, scope)))
    if (!(text instanceof NotConstant)) return text
    this.unknown ??= text
    throw text
  }

  #append(text: string): void {
    this.length += metered(() => text).length
    this.outline?.append(text)
    if (this.outline !== undefined) return
    this.json += text
    if (text.trim() !== '') this.#isAfterColon = text.trimEnd().endsWith(':')
    for (const [mark] of text.matchAll(/\\.|"/g)) if (mark === '"') this.#isInJsonString = !this.#isInJsonString
  }

  #appendUnknown(cause: NotConstant): void {
    this.unknown ??= cause
    if (this.outline !== undefined) {
      this.gap ??= cause
      if (!this.outline.startsStatement) this.#append(this.outline.isInString ? UNKNOWN_IN_STRING : UNKNOWN)
    } else if (this.#isInJsonString) this.#append(UNKNOWN_IN_STRING)
    else if (this.#isAfterColon) this.#append(JSON.stringify(UNKNOWN_IN_STRING))
    else this.gap ??= cause
  }
}

/** All the text that a part of a template has in any of its branches, with `\0` for each interpolation. */
function collectLiteralText(part: Expression): string {
  if (typeof part === 'string') return part
  if (isKind(part, 'template')) return part.parts.map(collectLiteralText).join('')
  if (isKind(part, 'condition')) return `${collectLiteralText(part.yes)}\n${collectLiteralText(part.no)}`
  const [, loop = null] = isKind(part, 'call') && part.name === 'join' ? part.args : []
  return isKind(loop, 'for') ? collectLiteralText(loop.value) : '\0'
}
