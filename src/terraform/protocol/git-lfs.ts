/** A pointer is smaller than this. */
export const MAX_LFS_POINTER_BYTES = 1024

/** The arguments of `git config` that list the filters of Git LFS. */
export const LIST_LFS_FILTERS_ARGS = ['--get-regexp', '^filter\\.lfs\\.(process|smudge)$']

/** Undefined unless the text is a Git LFS pointer. `sha256` is that of the real file, if the pointer has one. */
export function parseLfsPointer(text: string): { readonly sha256: string | undefined } | undefined {
  if (!text.startsWith('version https://git-lfs.github.com/spec/')) return undefined
  return { sha256: /^oid sha256:(\w{64})$/m.exec(text)?.[1] }
}

/** Whether the text of a `.gitattributes` stores any file in Git LFS. */
export function hasLfsRule(attributes: string): boolean {
  return /(?:^|\n)[^#\n]*\sfilter=lfs\b/.test(attributes)
}

/** Whether git replaces pointers with their files. `filters` is the output for `LIST_LFS_FILTERS_ARGS`. */
export function isGitLfsSmudgeEnabled(filters: string, env: NodeJS.ProcessEnv): boolean {
  return filters !== '' && !filters.includes('--skip') && !isGitLfsSkipSmudgeSet(env)
}

/** Whether these variables make git leave the pointers in place. */
export function isGitLfsSkipSmudgeSet({ GIT_LFS_SKIP_SMUDGE = '' }: NodeJS.ProcessEnv): boolean {
  return /^(?:1|true|on|yes)$/i.test(GIT_LFS_SKIP_SMUDGE)
}

/** A file in Git LFS. */
export interface LfsObject {
  /** SHA-256, lowercase hexadecimal. */
  readonly oid: string
  readonly size: number
}

const POINTER_VERSIONS = [
  'https://git-lfs.github.com/spec/v1',
  'https://hawser.github.com/spec/v1',
  'http://git-media.io/v/2',
].map((url) => `version ${url}`)
const EXTENSION_LINE = /^ext-\d-\w\S* sha256:[0-9a-f]{64}$/

/**
 * The object that Git LFS puts in place of a file. Undefined if it leaves the file alone, which includes a damaged
 * pointer that `parseLfsPointer` still recognizes. With an extension, a program must convert the object first.
 */
export function parseLfsObject(text: string): (LfsObject & { readonly hasExtension: boolean }) | undefined {
  const lines = text
    .trim()
    .split(/\r?\n/)
    .filter((line) => line !== '')
  const [version = '', oidLine = '', sizeLine = '', ...rest] = lines.filter((line) => !EXTENSION_LINE.test(line))
  const [, oid] = /^oid sha256:([0-9a-f]{64})$/.exec(oidLine) ?? []
  const [, size] = /^size \+?(\d+)$/.exec(sizeLine) ?? []
  const hasExtraLine = rest.length > 0 || lines.at(-1) !== sizeLine
  if (!POINTER_VERSIONS.includes(version) || hasExtraLine || oid === undefined || size === undefined) return undefined
  return { oid, size: Number(size), hasExtension: lines.length > 3 }
}
