import { posix } from 'node:path'
import ignore from 'ignore'
import { cliUsageError } from '../../command-line/command-error.ts'

/** Takes the relative path of a file, or that of a directory with a final slash. */
export type FilePathMatcher = (path: string) => boolean

/** Matches as git would with these `.gitignore` files. Each directory ends in a slash, or is empty for the top. */
export function createGitignoreMatcher(
  files: readonly (readonly [directory: string, text: string])[],
): FilePathMatcher {
  const rules = ignore({ ignorecase: false, allowRelativePaths: true })
  // The last rule wins, and a deeper file overrides those above it.
  for (const [directory, text] of files.toSorted(([a], [b]) => a.length - b.length)) {
    const base = directory.replaceAll(/[\\*?[\]]/g, '\\$&')
    for (const line of text.split(/\r?\n/)) {
      const [, negation, pattern = ''] = /^(!?)(.*)$/s.exec(line) ?? []
      if (line.startsWith('#') || /^\/? *$/.test(pattern)) continue
      const isAnchored = /\/(?! *$)/.test(pattern)
      rules.add(`${negation}/${base}${isAnchored ? pattern.replace(/^\//, '') : `**/${pattern}`}`)
    }
  }
  return (path) => rules.ignores(path)
}

/**
 * Matches like Terraform's go-slug. Unlike in git, only a leading slash anchors a pattern, and `!` also works below an
 * excluded directory. A path that matches no rule inherits the result of its directory. Otherwise `test` would not
 * cover the files in `test/`, which go-slug uploads although no one intends that.
 * @throws CommandError (usage)
 */
export function createTerraformignoreMatcher(text: string): FilePathMatcher {
  const rules = text.split('\n').flatMap((line, index) => {
    const [, negation, pattern = ''] = /^(!?)(.*)$/s.exec(line.trim().normalize()) ?? []
    if (pattern === '' || line.trim().startsWith('#')) return []
    try {
      return { excludes: negation === '', expression: compile(pattern) }
    } catch {
      throw cliUsageError(`.terraformignore:${index + 1}: ${line.trim()} is not a valid pattern`)
    }
  })
  const matches: FilePathMatcher = (path) => {
    const rule = rules.findLast(({ expression }) => expression.test(path))
    return (
      rule?.excludes ?? (path.includes('/') && matches(path.endsWith('/') ? path.slice(0, -1) : posix.dirname(path)))
    )
  }
  return (path) => matches(path.normalize())
}

function compile(pattern: string): RegExp {
  const glob = (pattern.startsWith('/') ? pattern.slice(1) : `**/${pattern}`) + (pattern.endsWith('/') ? '**' : '')
  const source = glob.replaceAll(/\*\*\/?$|\*\*\/?|\[[^\]]+\]|\\?./gsu, (token, at: number) => {
    if (token.startsWith('**')) return at + token.length === glob.length ? '.*' : '(?:.*/)?'
    if (token === '*' || token === '?') return token === '*' ? '[^/]*' : '[^/]'
    if (token.startsWith('[')) return token.replace('[!', '[^')
    return token.replace(/^\\(?=.)/, '').replace(/[\\^$.*+?()[\]{}|]/, '\\$&')
  })
  return new RegExp(`^${source}$`, 's')
}
