import { MirrorError } from '../../base/errors.ts'

const MAX_CHARACTERS = 180

/**
 * Asserts that a segment of a record key is not empty, not too long, and has no NUL.
 * @throws MirrorError `STORAGE_FAILED`
 */
export function assertRecordName(name: string): void {
  if (name.length > 0 && name.length <= MAX_CHARACTERS && !name.includes('\0') && name.isWellFormed()) return
  const reason = `a name of a record has 1 to ${MAX_CHARACTERS} characters and no NUL`
  throw new MirrorError('STORAGE_FAILED', `Cannot use ${JSON.stringify(name.slice(0, MAX_CHARACTERS))}: ${reason}.`, {
    operation: 'name a record',
  })
}

/**
 * Asserts that a record key has at least one name, and only valid ones.
 * @throws MirrorError `STORAGE_FAILED`
 */
export function assertRecordKey(key: readonly string[]): void {
  if (key.length === 0) assertRecordName('')
  for (const name of key) assertRecordName(name)
}
