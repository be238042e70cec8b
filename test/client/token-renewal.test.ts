import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { MirrorError } from '../../src/base/errors.ts'
import { createRenewingTokenGetter, type RenewableClientToken } from '../../src/client/token-renewal.ts'

const FIELDS = { host: 'sso.example.test', upstreamUrl: 'https://sso.example.test' }
const UNREACHABLE = new MirrorError('UPSTREAM_UNREACHABLE', 'reset', FIELDS)
const status = (upstreamStatus: number) => new MirrorError('UPSTREAM_STATUS', 'status', { ...FIELDS, upstreamStatus })
const lease = (token: string, renewAt: number, expiresAt: number): RenewableClientToken => ({
  token,
  renewAt,
  expiresAt,
})
const NEW = lease('new', 3_600_000, 7_200_000)

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

function createGetter(expiresAt: number, renew: () => Promise<RenewableClientToken>): () => Promise<string> {
  const getToken = createRenewingTokenGetter(lease('old', 0, expiresAt), {
    renew,
    giveUp: (error) => lease(error.message, 0, 0),
  })
  return async () => {
    const token = getToken()
    while (await Promise.race([token.then(() => false), vi.advanceTimersByTimeAsync(10).then(() => true)]));
    return await token
  }
}

test.each([status(503), status(429), UNREACHABLE, new Error('wrapped', { cause: new Response('', { status: 502 }) })])(
  'without a valid token, "%s" is retried, once for all callers',
  async (error) => {
    const renew = vi.fn().mockRejectedValueOnce(error).mockRejectedValueOnce(error).mockResolvedValue(NEW)
    const getToken = createGetter(0, renew)
    expect(await Promise.all([getToken(), getToken()])).toEqual(['new', 'new'])
    expect(renew).toHaveBeenCalledTimes(3)
  },
)

test.each([
  { error: status(403), takesMs: 0, attempts: 1 },
  { error: status(503), takesMs: 0, attempts: 6 },
  { error: UNREACHABLE, takesMs: 15_000, attempts: 2 },
])(
  'a renewal whose attempts fail after $takesMs ms gives up after $attempts attempts',
  async ({ error, takesMs, attempts }) => {
    const renew = vi.fn(() => new Promise<RenewableClientToken>((_, reject) => setTimeout(reject, takesMs, error)))
    expect(await createGetter(0, renew)()).toBe(error.message)
    expect(renew).toHaveBeenCalledTimes(attempts)
  },
)

test('a valid token is used after a failed renewal, which is retried 30 seconds later', async () => {
  const renew = vi.fn().mockRejectedValueOnce(status(503)).mockResolvedValue(NEW)
  const getToken = createGetter(600_000, renew)
  expect([await getToken(), await getToken()]).toEqual(['old', 'old'])
  await vi.advanceTimersByTimeAsync(30_000)
  expect(await getToken()).toBe('new')
})

test('a rejected token is replaced, but a mirror that rejects every token causes no flood of renewals', async () => {
  const renew = vi.fn().mockResolvedValue(NEW)
  const getToken = createRenewingTokenGetter({ ...NEW, token: 'old' }, { renew, giveUp: () => NEW })
  expect(await Promise.all([getToken('old'), getToken('old')])).toEqual(['new', 'new'])
  await getToken('new')
  expect(renew).toHaveBeenCalledExactlyOnceWith('old')
})

test('a valid token is used while its renewal hangs', async () => {
  const { promise, resolve } = Promise.withResolvers<RenewableClientToken>()
  const getToken = createGetter(600_000, () => promise)
  expect([await getToken(), await getToken()]).toEqual(['old', 'old'])
  expect(Date.now()).toBeLessThan(3_000)
  resolve(NEW)
  expect(await getToken()).toBe('new')
})
