/**
 * The syntax tree of HCL 1. Terraform and OpenTofu use HCL 1 for their CLI configuration (`.terraformrc`, `.tofurc`),
 * and HCL 2 for everything else. Lines count from 1.
 */

/** `key = value`, `key "label" { … }`, or a member of a JSON object. */
export interface Hcl1Item {
  /** The name, then the labels. */
  readonly keys: readonly string[]
  readonly line: number
  /** Written with `=`. Always true for members of JSON objects. */
  readonly isAssigned: boolean
  readonly value: Hcl1Value
}

/** A string, number or boolean. `text` has no quotes or escapes. */
export interface Hcl1Literal {
  readonly kind: 'text' | 'integer' | 'float' | 'boolean'
  readonly text: string
  readonly line: number
}

export interface Hcl1List {
  readonly kind: 'list'
  readonly values: readonly Hcl1Value[]
  readonly line: number
}

export interface Hcl1Object {
  readonly kind: 'object'
  readonly items: readonly Hcl1Item[]
  readonly line: number
}

export type Hcl1Value = Hcl1Literal | Hcl1List | Hcl1Object
