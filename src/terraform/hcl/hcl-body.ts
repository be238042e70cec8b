/** The arguments and nested blocks of a file, in either of the two syntaxes of HCL. Lines count from 1. */
export interface HclBody {
  readonly attributes: ReadonlyMap<string, HclAttribute>
  readonly blocks: readonly HclBlock[]
}

/** An argument, an item of a list or an entry of an object. */
export interface HclItem {
  readonly value: Expression
  /** Where the value begins. */
  readonly line: number
}

/** `name = value`. */
export interface HclAttribute extends HclItem {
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
export type Expression = string | number | boolean | null | CompoundExpression

/** Every expression except a literal. `a.b` is an index like `a["b"]`, and `-a` like `0 - a`. */
export type CompoundExpression =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'index'; readonly of: Expression; readonly key: Expression; readonly hasBrackets: boolean }
  | { readonly kind: 'splat'; readonly of: Expression }
  | { readonly kind: 'list'; readonly items: readonly HclItem[] }
  | { readonly kind: 'object'; readonly entries: readonly (HclItem & { readonly key: Expression })[] }
  | { readonly kind: 'template'; readonly parts: readonly Expression[] }
  | { readonly kind: 'call'; readonly name: string; readonly args: readonly Expression[]; readonly spreads: boolean }
  | { readonly kind: 'operation'; readonly operator: string; readonly left: Expression; readonly right: Expression }
  | { readonly kind: 'condition'; readonly test: Expression; readonly yes: Expression; readonly no: Expression }
  | ForExpression
  /** In a file that Terragrunt generates: a value whose text is only generated if it is needed. */
  | { readonly kind: 'deferred'; readonly generate: () => Expression }

/** `[for k, v in collection : value if filter]`. With `key`, it builds an object. */
export interface ForExpression {
  readonly kind: 'for'
  readonly keyName: string | undefined
  readonly valueName: string
  readonly collection: Expression
  readonly value: Expression
  readonly key?: Expression | undefined
  readonly filter?: Expression | undefined
  /** Values with the same key are collected in a list. */
  readonly groups?: boolean
}

export function isKind<Kind extends CompoundExpression['kind']>(
  expression: Expression,
  kind: Kind,
): expression is Extract<CompoundExpression, { kind: Kind }> {
  return typeof expression === 'object' && expression?.kind === kind
}

export function blocksOf({ blocks }: HclBody, type: string): HclBlock[] {
  return blocks.filter((block) => block.type === type)
}
