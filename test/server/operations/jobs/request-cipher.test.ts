import { describe, expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import {
  decryptJobRequest,
  encryptJobRequest,
  type JobSecretLoader,
} from '../../../../src/server/operations/jobs/request-cipher.ts'
import { VerifyJobRequest } from '../../../../src/server/operations/verify/verify.ts'
import { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { buildWarmJobRequest } from '../warm/warm-fixture.ts'

const LOST = { code: 'JOB_REQUEST_LOST', message: expect.stringContaining('run the job again') }
const startedBy = { caller: { who: 'ci', client: '127.0.0.1', requestId: 'a' }, target: 'a configuration' }
const request = buildWarmJobRequest({ configuration: { 'main.tf': '# hunter2 ü 🔑 \ud800' }, pin: 'infra', startedBy })

function secrets(first: string, ...others: string[]): JobSecretLoader {
  return async () => [first, ...others]
}

describe('a stored request', () => {
  test('shows only its pin set and who started it, and decrypts to what was accepted', async () => {
    const stored = await encryptJobRequest(request, secrets('a'))
    expect(stored).toEqual({ pin: 'infra', startedBy, encrypted: expect.any(String) })
    expect(Buffer.from(Object(stored).encrypted, 'base64').includes('hunter2')).toBe(false)
    expect(await decryptJobRequest(stored, secrets('a'))).toEqual(request)
  })

  test('differs each time, because no nonce is used twice', async () => {
    expect(await encryptJobRequest(request, secrets('a'))).not.toEqual(await encryptJobRequest(request, secrets('a')))
  })

  test('is encrypted with the first secret, and decrypted with any', async () => {
    const stored = await encryptJobRequest(request, secrets('old', 'new'))
    expect(await decryptJobRequest(stored, secrets('new', 'old'))).toEqual(request)
    await expect(decryptJobRequest(stored, secrets('new'))).rejects.toMatchObject(LOST)
  })

  test('is lost if any byte is changed, or if it is cut off', async () => {
    const bytes = Buffer.from(Object(await encryptJobRequest(request, secrets('a'))).encrypted, 'base64')
    for (const [index, byte] of bytes.entries()) {
      for (const damaged of [Buffer.from(bytes).fill(byte ^ 1, index, index + 1), bytes.subarray(0, index)])
        await expect(decryptJobRequest({ encrypted: damaged.toString('base64') }, secrets('a'))).rejects.toMatchObject(
          LOST,
        )
    }
  })

  test('is lost if the key cannot be read, and the error says why', async () => {
    const stored = await encryptJobRequest(request, secrets('a'))
    const unreadable = new MirrorError('STORAGE_FAILED', 'cannot write link-key (EROFS)', { operation: 'write' })
    await expect(decryptJobRequest(stored, () => Promise.reject(unreadable))).rejects.toMatchObject({
      code: LOST.code,
      message: expect.stringContaining('EROFS'),
    })
  })

  test('is no valid request, so a replica of 2.0.0 cannot run it as an empty one', async () => {
    const stored = await encryptJobRequest(request, secrets('a'))
    for (const schema of [WarmJobRequest, VerifyJobRequest]) expect(schema.safeParse(stored).success).toBe(false)
  })
})
