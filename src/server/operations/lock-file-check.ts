import { posix } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'

interface RequestFiles {
  readonly lockFiles: readonly string[]
  readonly configuration?: Readonly<Record<string, string>>
}

/** Lock files begin with a comment, so without their line breaks they are valid and lock nothing. */
export function isFlattenedLockFile(text: string): boolean {
  const content = text.trim()
  const isOneCommentLine = /^(?:#|\/\/)/.test(content) && !content.includes('\n')
  return isOneCommentLine && content.includes('provider "')
}

/**
 * Rejects the lock files of a new warm or pin request that were sent the wrong way.
 * @throws MirrorError `REQUEST_INVALID`
 */
export function checkSentLockFiles({ lockFiles, configuration = {} }: RequestFiles): void {
  for (const [index, text] of lockFiles.entries())
    check(lockFiles.length === 1 ? 'the lock file' : `lock file ${index + 1}`, text)
  for (const [path, text] of Object.entries(configuration)) {
    if (posix.basename(path.replaceAll('\\', '/')) === LOCK_FILE_NAME) check(JSON.stringify(path), text)
  }
}

function check(name: string, text: string): void {
  if (isFlattenedLockFile(text)) {
    throw invalid(
      `${name} has lost its line breaks, so a comment hides its providers; send the original file. In a script, quote the variable, and use curl --data-binary @FILE, not --data`,
    )
  }
  if (/^[^\s#]+\.hcl$/.test(text)) throw invalid(`${name} is only a file name; send the contents of that file`)
}

function invalid(problem: string): MirrorError<'REQUEST_INVALID'> {
  return new MirrorError('REQUEST_INVALID', problem, { problems: [problem] })
}
