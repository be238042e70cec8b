import {
  alternativesGlobStep,
  characterGlobStep,
  type GlobCharacterTest,
  type GlobStep,
  literalGlobStep,
  matchesGlobSteps,
  wildcardGlobStep,
} from '../protocol/glob-steps.ts'
import { chargeScan } from './scan-budget.ts'

/** The time to match a path grows with the pattern's length. Real patterns are far shorter. */
export const MAX_FILE_GLOB_LENGTH = 1_000
const OFFSETS_PER_SCAN_STEP = 32

/** Whole directories, a wildcard, a class, an escaped character, literal text, or any other character. */
const TOKEN = /(?<![^/{,])\*\*(?:\/|(?![^},]))|\*|\[[^/][^/\]]*\]|\\.|[^*?[\\{},]+|./gs

/**
 * Compiles a pattern for paths, with `*`, `**`, `?`, `[a-z]` and `{a,b}`, as in `fileset()`. Use it for every pattern
 * from a configuration, because `path.matchesGlob` takes exponential time. A pattern that is too long matches nothing.
 * `matchesHidden` says whether a wildcard covers the dot at the start of a name.
 * @throws ScanBudgetExceededError, as does the returned function
 */
export function compileFileGlob(
  pattern: string,
  { matchesHidden }: { readonly matchesHidden: boolean },
): (path: string) => boolean {
  if (pattern.length > MAX_FILE_GLOB_LENGTH) return () => false
  chargeScan(pattern.length)
  const isVisible: GlobCharacterTest = (path, at) => matchesHidden || !(path[at] === '.' && startsName(path, at))
  const steps = readSteps(pattern.match(TOKEN) ?? [], isVisible)
  return (path) => matchesGlobSteps(steps, path)
}

/** A brace without its partner, and a comma outside braces, stand for themselves. */
function readSteps(tokens: readonly string[], isVisible: GlobCharacterTest): GlobStep[] {
  const steps: (GlobStep | string)[] = []
  const compile = (part: readonly (GlobStep | string)[]) =>
    part.map((each) => (typeof each === 'string' ? withScanCharge(toStep(each, isVisible)) : each))
  for (const token of tokens) {
    const open = token === '}' ? steps.lastIndexOf('{') : -1
    if (open < 0) steps.push(token)
    else steps.push(withScanCharge(alternativesGlobStep(splitAtCommas(steps.splice(open).slice(1)).map(compile))))
  }
  return compile(steps)
}

/** Each pattern is tried on each file, and a configuration can have many of both. */
function withScanCharge(step: GlobStep): GlobStep {
  return (path, starts) => {
    const ends = step(path, starts)
    chargeScan((starts.length + ends.length) / OFFSETS_PER_SCAN_STEP)
    return ends
  }
}

function splitAtCommas<T>(items: readonly T[]): T[][] {
  const parts: T[][] = [[]]
  for (const item of items) {
    if (item === ',') parts.push([])
    else parts.at(-1)?.push(item)
  }
  return parts
}

function toStep(token: string, isVisible: GlobCharacterTest): GlobStep {
  const isInName: GlobCharacterTest = (path, at) => path[at] !== '/' && isVisible(path, at)
  const anyPath = wildcardGlobStep(isVisible)
  if (token === '**/') return (path, starts) => anyPath(path, starts).filter((at) => startsName(path, at))
  if (token === '**') return anyPath
  const anyName = wildcardGlobStep(isInName)
  // Even if it covers nothing, so that `*.env` does not match `.env`.
  if (token === '*')
    return (path, starts) =>
      anyName(
        path,
        starts.filter((at) => isVisible(path, at)),
      )
  if (token === '?') return characterGlobStep(isInName)
  if (token.startsWith('\\')) return literalGlobStep(token.slice(-1))
  const isClass = token.startsWith('[') && token.length > 1
  if (!isClass) return literalGlobStep(token)
  const isMember = compileClass(token.slice(1, -1))
  return characterGlobStep((path, at) => isInName(path, at) && isMember(path.charAt(at)))
}

function compileClass(members: string): (character: string) => boolean {
  const isNegated = /^[!^]/.test(members)
  const ranges = [...members.slice(isNegated ? 1 : 0).matchAll(/(.)(?:-(.))?/gs)]
  return (character) => isNegated !== ranges.some(([, from = '', to = from]) => from <= character && character <= to)
}

function startsName(path: string, offset: number): boolean {
  return offset === 0 || path[offset - 1] === '/'
}
