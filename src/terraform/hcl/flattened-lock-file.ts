const HEADER = 'is maintained automatically'
const LOCK = /provider "([^"]+)"\s*\{\s*version\s*=\s*"([^"]+)"/g

export const FLATTENED_LOCK_FILE_PROBLEM = {
  reason: 'this line is a lock file that has lost its line breaks, so a comment hides its providers',
  remedy: 'Use the original file. In a script, quote the variable that holds it.',
} as const

/**
 * The number of a line that holds a whole lock file, with a provider version that the other lines do not lock. Such a
 * line is valid, because the header of a lock file is a comment.
 */
export function findFlattenedLockFileLine(text: string): number | undefined {
  const lines = text.split('\n').map((line) => line.split(HEADER))
  const visible = new Set(listLocks(lines.map(([beforeHeader]) => beforeHeader).join('\n')))
  const index = lines.findIndex(([, ...hidden]) => hidden.flatMap(listLocks).some((lock) => !visible.has(lock)))
  return index < 0 ? undefined : index + 1
}

function listLocks(text: string): string[] {
  return Array.from(text.matchAll(LOCK), ([, address, version]) => `${address} ${version}`)
}
