import { constants } from 'node:os'
import { expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { toStorageError } from '../../../src/base/files/storage-error.ts'

const failure = (code: string, errno: number): Error => Object.assign(new Error(code), { code, errno: -errno })

test.each([
  ['ENOSPC', constants.errno.ENOSPC, 'STORAGE_FULL', 'the disk is full'],
  // How Node.js reports an exceeded quota.
  ['Unknown system error -122', constants.errno.EDQUOT, 'STORAGE_FULL', 'the quota is used up'],
  ['EIO', constants.errno.EIO, 'STORAGE_FAILED', 'EIO'],
  ['EACCES', constants.errno.EACCES, 'STORAGE_FAILED', 'EACCES'],
])('the system error %s becomes a storage error with the operation, path and reason', (code, errno, expected, why) => {
  const cause = failure(code, errno)
  const error = toStorageError('write', '/data/x', cause)
  expect(error).toMatchObject({
    code: expected,
    message: `Cannot write /data/x: ${why}.`,
    fields: { operation: 'write' },
  })
  expect(error.cause).toBe(cause)
})

test('toStorageError returns an existing MirrorError unchanged', () => {
  const error = new MirrorError('STORAGE_FULL', 'full', { operation: 'write' })
  expect(toStorageError('commit', '/data/x', error)).toBe(error)
})
