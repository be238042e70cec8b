import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Log } from '../../../src/base/log.ts'
import { openS3Bucket } from '../../../src/server/store/bucket/s3-bucket.ts'
import { sendS3Error } from './memory-s3.ts'
import { startLoopbackHttpServer, TEST_BUCKET_NAME } from './s3-server.ts'

const MINUTE = 60_000
const WEB_IDENTITY = 'eyJhbGciOiJub25lIn0.e30.signature'

afterEach(() => {
  vi.unstubAllEnvs()
  vi.useRealTimers()
})

function stubVariables(variables: Record<string, string>): void {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value)
}

test.each(['\n', '\r\n', ' '])('AWS variables that end with %j sign a request like clean ones', async (end) => {
  vi.useFakeTimers({ toFake: ['Date'] })
  await using s3 = await startLoopbackHttpServer(({ headers }, response) =>
    response.end(`${headers.authorization?.split(',')[0]} ${headers['x-amz-security-token']}`),
  )
  stubVariables({
    AWS_ACCESS_KEY_ID: `id${end}`,
    AWS_SECRET_ACCESS_KEY: `secret${end}`,
    AWS_SESSION_TOKEN: `token${end}`,
    AWS_REGION: `eu-west-1${end}`,
  })
  using bucket = openS3Bucket({ bucket: TEST_BUCKET_NAME, endpoint: `http://127.0.0.1:${s3.port}` })
  expect((await bucket.read('a'))?.text).toMatch(/Credential=id\/\d+\/eu-west-1\/s3\/aws4_request token$/)
  expect(process.env.AWS_SECRET_ACCESS_KEY).toBe('secret')
})

type Source = 'STS' | 'the container service' | 'the instance metadata service'
type Fault = 'hangs' | { status: number; code: string }
const DOWN = { status: 503, code: 'ServiceUnavailable' }

/** A bucket whose role gets credentials for an hour from a stand-in on loopback. The clock stands still. */
async function openBucketWithRole(source: Source) {
  vi.useFakeTimers({ toFake: ['Date'] })
  const expirations = new Map<unknown, number>()
  const service: { fault?: Fault | undefined; failures: number } = { failures: 0 }
  const issuer = await startLoopbackHttpServer(({ url = '' }, response) => {
    if (/api\/token$|security-credentials\/$/.test(url)) return response.end('role')
    const { fault } = service
    if (fault !== undefined) service.failures += 1
    if (fault === 'hangs') return undefined
    if (fault !== undefined) {
      const error = `<Code>${fault.code}</Code><Message>no role for ${WEB_IDENTITY} after session-token-0</Message>`
      return response.writeHead(fault.status).end(`<ErrorResponse><Error>${error}</Error></ErrorResponse>`)
    }
    const [AccessKeyId, Token] = [`access-key-${expirations.size}`, `session-token-${expirations.size}`]
    const Expiration = new Date(Date.now() + 60 * MINUTE).toISOString()
    expirations.set(Token, Date.parse(Expiration))
    const fields = { AccessKeyId, SecretAccessKey: 'secret-key', Token, SessionToken: Token, Expiration }
    if (source !== 'STS') return response.end(JSON.stringify(fields))
    const xml = Object.entries(fields).map(([name, value]) => `<${name}>${value}</${name}>`)
    const result = `<AssumeRoleWithWebIdentityResult><Credentials>${xml.join('')}</Credentials></AssumeRoleWithWebIdentityResult>`
    return response.end(`<AssumeRoleWithWebIdentityResponse>${result}</AssumeRoleWithWebIdentityResponse>`)
  })
  const s3 = await startLoopbackHttpServer(({ url = '', headers }, response) => {
    const token = headers['x-amz-security-token']
    response.setHeader('date', new Date().toUTCString())
    if ((expirations.get(token) ?? 0) <= Date.now()) return sendS3Error(response, 400, 'ExpiredToken')
    return url.includes('/denied') ? sendS3Error(response, 403, 'AccessDenied') : response.end(token)
  })
  const directory = await mkdtemp(join(tmpdir(), 'test-aws-'))
  await writeFile(join(directory, 'token'), WEB_IDENTITY)
  const url = `http://127.0.0.1:${issuer.port}`
  const variables: Record<Source, Record<string, string>> = {
    STS: {
      AWS_ROLE_ARN: 'arn:aws:iam::111122223333:role/mirror',
      AWS_WEB_IDENTITY_TOKEN_FILE: join(directory, 'token'),
    },
    'the container service': { AWS_CONTAINER_CREDENTIALS_FULL_URI: url },
    'the instance metadata service': { AWS_EC2_METADATA_DISABLED: 'false' },
  }
  // Never restored, so that a renewal that outlives its test cannot reach the real services.
  Object.assign(process.env, { AWS_ENDPOINT_URL_STS: url, AWS_EC2_METADATA_SERVICE_ENDPOINT: url })
  stubVariables({
    AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: '',
    AWS_CONTAINER_CREDENTIALS_FULL_URI: '',
    AWS_ACCESS_KEY_ID: '',
    AWS_SECRET_ACCESS_KEY: '',
    ...variables[source],
  })
  const warnings: unknown[] = []
  const log = { warn: (text: unknown) => warnings.push(text) } as unknown as Log
  const bucket = openS3Bucket({ bucket: TEST_BUCKET_NAME, endpoint: `http://127.0.0.1:${s3.port}` }, { log })
  onTestFinished(async () => {
    bucket[Symbol.dispose]()
    await Promise.all([s3[Symbol.asyncDispose](), issuer[Symbol.asyncDispose](), rm(directory, { recursive: true })])
  })
  const readToken = async () => (await bucket.read('a'))?.text
  expect(await readToken()).toBe('session-token-0')
  return { bucket, service, warnings, readToken, expirations }
}

const advance = (minutes: number) => vi.setSystemTime(Date.now() + minutes * MINUTE)

describe("a role's credentials", () => {
  test.each(['STS', 'the container service', 'the instance metadata service'] as const)(
    'that expire while %s is down cause an outage, which is logged once and ends by itself',
    async (source) => {
      const { bucket, service, warnings, readToken } = await openBucketWithRole(source)
      for (const outages of [1, 2]) {
        service.fault = DOWN
        advance(61)
        const outage = { code: 'BUCKET_UNAVAILABLE', message: expect.stringMatching(/could not be renewed: \w/) }
        await expect(readToken()).rejects.toMatchObject(outage)
        advance(1.5)
        await expect(bucket.stat('a')).rejects.toMatchObject(outage)
        expect(warnings).toHaveLength(outages)
        service.fault = undefined
        advance(1.5)
        expect(await readToken()).toBe(`session-token-${outages}`)
      }
    },
  )

  test.each([DOWN, { status: 400, code: 'InvalidIdentityToken' }, { status: 403, code: 'AccessDenied' }])(
    'keep working until they expire after the STS error $code, which is logged without secrets',
    async (fault) => {
      const { bucket, service, warnings, readToken } = await openBucketWithRole('STS')
      service.fault = fault
      advance(50)
      await expect.poll(async () => [await readToken(), warnings.length]).toEqual(['session-token-0', 1])
      advance(9.5)
      expect([await readToken(), await readToken()]).toEqual(['session-token-0', 'session-token-0'])
      expect(warnings).toEqual([expect.stringContaining('no role for [redacted] after [redacted]')])
      await expect(bucket.read('denied')).rejects.toMatchObject({ code: 'BUCKET_REFUSED' })
    },
  )

  test('keep working in their last minute while STS hangs', async () => {
    const { service, readToken } = await openBucketWithRole('STS')
    service.fault = 'hangs'
    advance(59.5)
    await expect.poll(async () => [await readToken(), service.failures]).toEqual(['session-token-0', 1])
  })

  test('that STS no longer grants are reported with a remedy once they have expired', async () => {
    const { service, readToken } = await openBucketWithRole('STS')
    service.fault = { status: 403, code: 'AccessDenied' }
    advance(61)
    await expect(readToken()).rejects.toMatchObject({
      code: 'BUCKET_REFUSED',
      message: expect.stringContaining('trust policy'),
    })
  })

  test("are renewed if they have expired only by the server's clock", async () => {
    const { expirations, readToken } = await openBucketWithRole('STS')
    expirations.set('session-token-0', 0)
    await readToken().catch(() => undefined)
    expect(await readToken()).toBe('session-token-1')
  })
})
