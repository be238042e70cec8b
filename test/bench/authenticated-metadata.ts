import { createHash, randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { TEST_ISSUER_URL, TEST_JWT_AUDIENCE, TestJwtSigningKey } from '../server/access/issuer.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { compareThroughput, publishDocuments, VERSION_JSON_PATH } from './metadata-throughput.ts'
import { SERVER_CPU } from './monitored-process.ts'
import { type BenchReportSection, formatMeasurement, rowWithMaxRatio, rowWithoutTarget } from './row.ts'

const MAX_CPU_RATIO = 1.2

/** What a token or a JWT adds to the cost of a metadata request. */
export async function measureTokenAuthOverhead(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishDocuments(testbed)
  const { auth, token, jwt } = await createCredentials(testbed)
  await using open = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  await using authenticated = await testbed.startMirror({ tls: true, cpu: SERVER_CPU, config: { auth } })
  const withBearer = (credential: string) => ({
    url: authenticated.at(VERSION_JSON_PATH),
    service: authenticated.service,
    headers: { Authorization: `Bearer ${credential}` },
  })
  const { rate, cpu } = await compareThroughput(testbed.rounds, {
    token: withBearer(token),
    jwt: withBearer(jwt),
    none: { url: open.at(VERSION_JSON_PATH), service: open.service },
  })
  const rows = [
    rowWithMaxRatio('with a token, CPU time compared with no credentials', MAX_CPU_RATIO, cpu.ratio('token', 'none')),
    rowWithMaxRatio('with a JWT, CPU time compared with no credentials', MAX_CPU_RATIO, cpu.ratio('jwt', 'none')),
    rowWithoutTarget('with a token', formatMeasurement(rate.spread('token'), 'requests/s')),
    rowWithoutTarget('with a JWT', formatMeasurement(rate.spread('jwt'), 'requests/s')),
    rowWithoutTarget('without credentials', formatMeasurement(rate.spread('none'), 'requests/s')),
  ]
  const method = `\`VERSION.json\` over TLS, measured like the other metadata. Requests without credentials go to a mirror without \`auth\`.
The JWT has ${jwt.length} bytes and an RS256 signature. It belongs to an OIDC identity whose keys are in a file. All requests of a row carry the same credentials.`
  return { title: 'Metadata with a token', method, rows }
}

/** A token and a JWT, and the section `auth` that accepts both. */
async function createCredentials({ directory }: BenchEnvironment) {
  const token = `tmr_${randomBytes(32).toString('base64url')}`
  const signingKey = new TestJwtSigningKey('RS256')
  const keys = join(directory, 'jwks.json')
  await writeFile(keys, JSON.stringify(signingKey.keySet))
  const claims = { repository: 'acme/*' }
  const auth = {
    tokens: { bench: { sha256: createHash('sha256').update(token).digest('hex') } },
    identities: [{ name: 'ci', issuer: TEST_ISSUER_URL, audience: TEST_JWT_AUDIENCE, claims, keys }],
  }
  return { auth, token, jwt: signingKey.jwt() }
}
