import { chargeScan, SCAN_STEPS } from './scan-budget.ts'

/** The arguments and nested blocks of a file, in either of the two syntaxes of HCL. Lines count from 1. */
export interface HclBody {
  readonly attributes: ReadonlyMap<string, HclAttribute>
  readonly blocks: readonly HclBlock[]
}

/** An argument, an item of a list or an entry of an object. */
export interface HclExpressionWithLine {
  readonly value: HclExpression
  /** Where the value begins. */
  readonly line: number
}

/** `name = value`. */
export interface HclAttribute extends HclExpressionWithLine {
  /** The line of the name. */
  readonly nameLine: number
}

/** `type "label" { … }`. */
export interface HclBlock {
  readonly type: string
  readonly labels: readonly string[]
  readonly line: number
  readonly body: HclBody
}

/** An unevaluated value. Literals stand for themselves. */
export type HclExpression = string | number | boolean | null | CompoundExpression

/** Every expression except a literal. `a.b` is an index like `a["b"]`, and `-a` like `0 - a`. */
export type CompoundExpression =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'index'; readonly of: HclExpression; readonly key: HclExpression; readonly hasBrackets: boolean }
  | { readonly kind: 'splat'; readonly of: HclExpression }
  | { readonly kind: 'list'; readonly items: readonly HclExpressionWithLine[] }
  | { readonly kind: 'object'; readonly entries: readonly (HclExpressionWithLine & { readonly key: HclExpression })[] }
  | { readonly kind: 'template'; readonly parts: readonly HclExpression[] }
  | { readonly kind: 'call'; readonly name: string; readonly args: readonly HclExpression[]; readonly spreads: boolean }
  | {
      readonly kind: 'operation'
      readonly operator: string
      readonly left: HclExpression
      readonly right: HclExpression
    }
  | {
      readonly kind: 'condition'
      readonly test: HclExpression
      readonly yes: HclExpression
      readonly no: HclExpression
    }
  | ForExpression
  /** In a file that Terragrunt generates: a value whose text is only generated if it is needed. */
  | { readonly kind: 'deferred'; readonly generate: () => HclExpression }

/** `[for k, v in collection : value if filter]`. With `key`, it builds an object. */
export interface ForExpression {
  readonly kind: 'for'
  readonly keyName: string | undefined
  readonly valueName: string
  readonly collection: HclExpression
  readonly value: HclExpression
  readonly key?: HclExpression | undefined
  readonly filter?: HclExpression | undefined
  /** Values with the same key are collected in a list. */
  readonly groups?: boolean
}

export function isExpressionKind<Kind extends CompoundExpression['kind']>(
  expression: HclExpression,
  kind: Kind,
): expression is Extract<CompoundExpression, { kind: Kind }> {
  return typeof expression === 'object' && expression?.kind === kind
}

export function getBlocksOfType({ blocks }: HclBody, type: string): HclBlock[] {
  chargeScan(blocks.length * SCAN_STEPS.block)
  return blocks.filter((block) => block.type === type)
}
