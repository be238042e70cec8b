import { MirrorError } from '../../../base/errors.ts'
import {
  compareVersionPrecedence,
  compareVersions,
  getVersionNumbers,
  isPrerelease,
  parseModuleVersion,
  parseVersion,
  type Version,
} from './version.ts'

/**
 * A constraint such as `~> 5.0` or `>= 1.0, < 2`. Terraform uses apparentlymart/go-versions for providers and
 * hashicorp/go-version for modules, and the two libraries differ:
 *
 * | | providers | modules |
 * |---|---|---|
 * | `v1.2.3`, `1.2.3.4`, `1.2.3rc1`, several spaces after the operator | rejected | accepted |
 * | `1.2.3` and a version `1.2.3+build` | no match | match |
 * | `~> 1` | before 2.0.0 | no upper bound |
 * | `~> 1.2.3-rc.1` | releases from 1.2.3-rc.1 within 1.2 | pre-releases only |
 * | a pre-release that one exact constraint names, together with `>= 1.0` | accepted | rejected |
 *
 * Each constraint therefore records which rules apply. Terraform 1.11 selects a module's pre-release only by its bare
 * version. Like later clients, this code also accepts `= 1.2.3-rc.1`.
 */
export interface VersionConstraint {
  /** A version must meet all of them. */
  readonly [termsOfConstraint]: readonly Term[]
}

/** Not exported, so that only this file makes constraints. */
const termsOfConstraint = Symbol('terms')

type Owner = 'provider' | 'module'
type Operator = '=' | '!=' | '>' | '>=' | '<' | '<=' | '~>'

interface Term {
  readonly operator: Operator
  readonly boundary: Version
  /** The exclusive upper bound of `~>`, if it has one. */
  readonly limit: Version | undefined
  readonly owner: Owner
}

const MAX_LENGTH = 2_048
/** Operators and versions as both libraries split them; the text between them is checked later. */
const TERM = /^(?<operator>[=!<>~]*)(?<space>[\t\n\f\r ]*)(?<prefix>v?)(?<version>[0-9][0-9A-Za-z.+~-]*)$/
const OPERATORS: ReadonlySet<string> = new Set<Operator>(['=', '!=', '>', '>=', '<', '<=', '~>'])
const OPERATOR_SUGGESTIONS: ReadonlyMap<string, Operator> = new Map([
  ['=>', '>='],
  ['=<', '<='],
  ['==', '='],
  ['~', '~>'],
  ['!', '!='],
])
/** Both libraries store a number in 63 bits. */
const MAX_NUMBER = 2n ** 63n - 1n

/** Matches every release, like an omitted `version`. */
export const ANY_VERSION: VersionConstraint = { [termsOfConstraint]: [] }

/**
 * Parses the constraint of a provider, as Terraform does: operators `=`, `!=`, `>`, `>=`, `<`, `<=`, `~>` or none, one
 * to three numbers, a list by commas.
 * @throws MirrorError `CONSTRAINT_INVALID`, with the part that is wrong
 */
export function parseVersionConstraint(text: string, { maxLength = MAX_LENGTH } = {}): VersionConstraint {
  return parseList(text, 'provider', maxLength)
}

/**
 * The same for the constraint of a module from a registry, with the differences named at {@link VersionConstraint}.
 * @throws MirrorError `CONSTRAINT_INVALID`
 */
export function parseModuleVersionConstraint(text: string): VersionConstraint {
  return parseList(text, 'module', MAX_LENGTH)
}

/** A pre-release satisfies only a constraint that names it exactly. */
export function satisfiesConstraint(version: Version, constraint: VersionConstraint): boolean {
  const terms = constraint[termsOfConstraint]
  if (isPrerelease(version) && !terms.some((term) => term.operator === '=' && version === term.boundary)) return false
  return terms.every((term) => meets(version, term))
}

export function intersectConstraints(constraints: readonly VersionConstraint[]): VersionConstraint {
  const terms = constraints.flatMap((each) => each[termsOfConstraint])
  return { [termsOfConstraint]: [...new Map(terms.map((term) => [`${term.owner} ${format(term)}`, term])).values()] }
}

/** The provider version that Terraform would choose. */
export function newestMatchingVersion(versions: Iterable<Version>, constraint: VersionConstraint): Version | undefined {
  let newest: Version | undefined
  for (const version of versions) {
    if (newest !== undefined && compareVersions(version, newest) <= 0) continue
    if (satisfiesConstraint(version, constraint)) newest = version
  }
  return newest
}

/** The module version that Terraform would choose. Among versions of equal precedence, the first one wins. */
export function newestMatchingModuleVersion(
  versions: Iterable<Version>,
  constraint: VersionConstraint,
): Version | undefined {
  let newest: Version | undefined
  for (const version of versions) {
    if (newest !== undefined && compareVersionPrecedence(version, newest) <= 0) continue
    if (satisfiesConstraint(version, constraint) && !isTooLarge(version)) newest = version
  }
  return newest
}

/** The lowest conceivable version that satisfies the constraint. Undefined if its terms contradict each other. */
export function lowestPossibleVersion(constraint: VersionConstraint): Version | undefined {
  const candidates = constraint[termsOfConstraint].flatMap(({ boundary }) => {
    const [major = 0n, minor = 0n, patch = 0n] = getVersionNumbers(boundary)
    return [boundary, `${major}.${minor}.${patch}`, `${major}.${minor}.${patch + 1n}`]
  })
  return (['0.0.0', ...candidates] as Version[])
    .sort(compareVersions)
    .find((each) => satisfiesConstraint(each, constraint))
}

export function hasUpperBound(constraint: VersionConstraint): boolean {
  return constraint[termsOfConstraint].some(({ operator }) => ['=', '<', '<=', '~>'].includes(operator))
}

/** The version that a constraint names with `=`, if it has such a part. */
export function findExactVersionInConstraint(constraint: VersionConstraint): Version | undefined {
  return constraint[termsOfConstraint].find(({ operator }) => operator === '=')?.boundary
}

/**
 * Prints the form that lock files have: numbers in full, each part once, in the order of their versions. Parsing it
 * again gives the same constraint. Empty for {@link ANY_VERSION}.
 */
export function formatVersionConstraint(constraint: VersionConstraint): string {
  const terms = [...constraint[termsOfConstraint]].sort(
    (a, b) => compareVersions(a.boundary, b.boundary) || PRINT_ORDER.indexOf(rank(a)) - PRINT_ORDER.indexOf(rank(b)),
  )
  return [...new Set(terms.map(format))].join(', ')
}

/** Terraform's order for terms with the same version. `~>` is ordered by the number that may vary. */
const PRINT_ORDER: readonly string[] = ['>', '>=', '=', '~> patch', '~> minor', '<=', '<', '!=']

function rank(term: Term): string {
  if (term.operator !== '~>') return term.operator
  return isMinorOnly(term) ? '~> minor' : '~> patch'
}

function parseList(text: string, owner: Owner, maxLength: number): VersionConstraint {
  if (text.length > maxLength) throw invalid(text, `it is longer than ${maxLength} characters`)
  const parts = text.split(',')
  const terms = parts.map((part, index) => {
    const reason = parts.length === 1 ? '' : ` (part ${index + 1} of ${parts.length})`
    const term = parseTerm(part.replace(/^[\t\n\f\r ]+|(?<![\t\n\f\r ])[\t\n\f\r ]+$/g, ''), owner)
    if (typeof term === 'string') throw invalid(text, `${term}${reason}`)
    return term
  })
  return { [termsOfConstraint]: terms }
}

/** Returns the term, or the reason why it is invalid. */
function parseTerm(text: string, owner: Owner): Term | string {
  if (text === '') return 'a part is empty'
  const groups = TERM.exec(text)?.groups
  if (groups === undefined) return `${quote(text)} is not an operator and a version such as ~> 1.2`
  const { operator = '', space = '', prefix = '', version = '' } = groups
  if (operator !== '' && !OPERATORS.has(operator)) {
    const suggestion = OPERATOR_SUGGESTIONS.get(operator)
    return `${quote(operator)} is not an operator${suggestion === undefined ? '' : `; did you mean ${quote(suggestion)}?`}`
  }
  if (owner === 'provider' && prefix !== '') return `the version in ${quote(text)} must not begin with v`
  if (owner === 'provider' && !['', ' '].includes(space))
    return `in ${quote(text)}, only one space may follow the operator`
  const boundary = owner === 'module' ? parseModuleVersion(version) : parseVersion(version)
  if (boundary === undefined)
    return `${quote(version)} is not a version${owner === 'module' ? '' : ' of one to three numbers'}`
  if (isTooLarge(boundary)) return `${quote(version)} has a number that is too large`
  if (operator !== '~>') return { operator: (operator || '=') as Operator, boundary, limit: undefined, owner }
  const count = version.split(/[^\d.]/, 1)[0]?.split('.').length ?? 0
  // In go-version, `~> 1` has no upper bound.
  if (owner === 'module' && count === 1) return { operator: '>=', boundary, limit: undefined, owner }
  return { operator: '~>', boundary, limit: getUpperBound(boundary, count), owner }
}

/** The upper bound of `~>`: the next major version for `~> 1.2` and `~> 1`, the next minor one for `~> 1.2.3`. */
function getUpperBound(boundary: Version, count: number): Version {
  const lastFixed = Math.max(0, count - 2)
  const core = getVersionNumbers(boundary).map((number, index) => {
    if (index < lastFixed) return number
    return index === lastFixed ? number + 1n : 0n
  })
  return core.join('.') as Version
}

function isTooLarge(version: Version): boolean {
  return getVersionNumbers(version).some((number) => number > MAX_NUMBER)
}

function meets(version: Version, term: Term): boolean {
  return term.owner === 'provider' ? meetsAsProvider(version, term) : meetsAsModule(version, term)
}

function meetsAsProvider(version: Version, term: Term): boolean {
  // Build metadata matters only to `=` and `!=`.
  if (term.operator === '=') return version === term.boundary
  if (term.operator === '!=') return version !== term.boundary
  return isInRange(version, term)
}

function meetsAsModule(version: Version, term: Term): boolean {
  const order = compareVersionPrecedence(version, term.boundary)
  if (term.operator === '=') return order === 0
  if (term.operator === '!=') return order !== 0
  if (term.operator === '~>' && getVersionNumbers(version).length < getVersionNumbers(term.boundary).length)
    return false
  const boundaryIsPrerelease = isPrerelease(term.boundary)
  if (isPrerelease(version)) {
    const sameCore = String(getVersionNumbers(version)) === String(getVersionNumbers(term.boundary))
    if (!boundaryIsPrerelease || !sameCore) return false
  } else if (boundaryIsPrerelease && term.operator === '~>') return false
  return isInRange(version, term)
}

function isInRange(version: Version, { operator, boundary, limit }: Term): boolean {
  const order = compareVersionPrecedence(version, boundary)
  if (limit !== undefined) return order >= 0 && compareVersionPrecedence(version, limit) < 0
  if (order === 0) return operator === '>=' || operator === '<='
  return operator.startsWith(order > 0 ? '>' : '<')
}

function format(term: Term): string {
  const { operator, boundary } = term
  if (operator === '=') return boundary
  // The number of parts distinguishes `~> 1.2` from `~> 1.2.0`.
  return `${operator} ${isMinorOnly(term) ? boundary.replace(/^(\d+\.\d+)\.\d+/, '$1') : boundary}`
}

function isMinorOnly({ limit, boundary }: Term): boolean {
  return limit !== undefined && getVersionNumbers(limit)[0] !== getVersionNumbers(boundary)[0]
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80))
}

function invalid(text: string, reason: string): MirrorError<'CONSTRAINT_INVALID'> {
  const input = text.slice(0, 80)
  return new MirrorError('CONSTRAINT_INVALID', `not a version constraint: ${JSON.stringify(input)}: ${reason}`, {
    input,
    reason,
  })
}
