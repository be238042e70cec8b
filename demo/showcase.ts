import { hash, randomBytes } from 'node:crypto'
import { askAdmin } from '../test/fixtures/admin-client.ts'
import { type Ask, type LocalMirror, startMirror } from '../test/fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../test/fixtures/origin/origin.ts'
import { createOriginKey } from '../test/fixtures/origin/origin-key.ts'
import { publishFiles } from '../test/fixtures/origin/sample-modules.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import { IssuerKey, identityEntry } from '../test/server/access/issuer.ts'
import { ISSUER_HOST } from '../test/server/access/two-teams.ts'

const HOUR = 3_600_000
const [HOST, CORP] = ['registry.example.test', 'registry.corp.example.test']
const PLATFORMS = [...new Set(['linux_amd64', 'darwin_arm64', CURRENT_PLATFORM])]
/** Invented providers with their versions, the oldest first. */
const PROVIDERS: Readonly<Record<string, readonly string[]>> = {
  'acme/cloud': ['4.67.0', '5.99.1', '5.100.0', '6.2.0'],
  'acme/random': ['3.7.2', '3.8.1'],
  'brightwharf/dockyard': ['2.4.1'],
  [`${CORP}/corp/network`]: ['4.3.0'],
}
const PROJECTS = ['acme/payments', 'acme/web', 'acme/data-platform']
const README = `# VPC module

Creates a VPC with public and private subnets.

## Usage

\`\`\`hcl
module "vpc" {
  source = "${HOST}/acme/vpc/cloud"
  cidr   = "10.0.0.0/16"
}
\`\`\`

<!-- BEGIN_TF_DOCS -->
## Inputs

| Name | Description | Type | Default |
|------|-------------|------|---------|
| <a name="input_cidr"></a> [cidr](#input\\_cidr) | The IPv4 CIDR block of the VPC | \`string\` | \`"10.0.0.0/16"\` |
| <a name="input_zones"></a> [zones](#input\\_zones) | Availability zones | \`list(string)\` | <pre>[<br/>  "a"<br/>]</pre> |
<!-- END_TF_DOCS -->
`

/** A running mirror with its origin. Disposing stops both and removes their files. */
export interface Showcase extends AsyncDisposable {
  readonly mirror: LocalMirror
  readonly origin: TestOrigin
  /** Admin tokens by role. */
  readonly tokens: { readonly write: string; readonly read: string }
}

/**
 * Starts a mirror on this machine and fills it by real requests. Its clock is set back meanwhile, so that it has `days` days of
 * history. One release is badly signed, one was published again, and one origin is failing.
 */
export async function openShowcase({ days, archiveBytes }: { days: number; archiveBytes: number }): Promise<Showcase> {
  await using opened = new AsyncDisposableStack()
  const origin = opened.use(await startOrigin({ hosts: [HOST, CORP, ISSUER_HOST] }))
  await publish(origin, archiveBytes)
  const issuer = new IssuerKey().publishAt(origin)
  const tokens = { write: randomBytes(16).toString('hex'), read: randomBytes(16).toString('hex') }
  const operator = (role: keyof typeof tokens) => ({ role, sha256: hash('sha256', tokens[role]) })
  let behindMs = days * 24 * HOUR
  const config = {
    defaultOrigin: HOST,
    archives: { maxSize: `${Math.ceil((archiveBytes * 16) / 1e6) + 5}MB` },
    upstream: { retries: 0 },
    verify: { every: 'off' },
    log: { level: 'silent' },
    auth: {
      anonymous: 'everyone',
      identities: [identityEntry(origin, { name: 'ci', policy: 'everyone', claims: { repository: 'acme/*' } })],
    },
    policies: { everyone: { providers: {}, modules: {} } },
    admin: { listen: { port: 0 }, tokens: { oncall: operator('write'), auditor: operator('read') } },
  }
  const served = { address: origin.address, caPem: origin.caPem, hosts: [HOST, CORP] }
  const mirror = opened.use(await startMirror({ origin: served, config, now: () => Date.now() - behindMs }))
  const jobs = PROJECTS.map(
    (repository): Ask => ({
      headers: { authorization: `Bearer ${issuer.jwt({ repository, sub: `repo:${repository}` })}` },
    }),
  )
  for (let step = 0; behindMs > 0; step++) {
    behindMs -= behindMs > 24 * HOUR ? 24 * HOUR : (days > 1 ? 2 : 8) * HOUR
    const isWeekend = new Date(Date.now() - behindMs).getUTCDay() % 6 === 0
    const runs = behindMs < 24 * HOUR ? 1 + (step % 2) : isWeekend ? 2 : 6 + (step % 4)
    await Promise.all(
      Array.from({ length: runs }, (_, run) => install(mirror, step + run, jobs[(step + run) % jobs.length] ?? {})),
    )
    // Reading the history books the traffic under the current hour.
    await askAdmin(mirror, '/usage?limit=1')
  }
  await causeTrouble(origin, mirror, jobs)
  const resources = opened.move()
  return { mirror, origin, tokens, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

async function publish(origin: TestOrigin, archiveBytes: number): Promise<void> {
  const signedAt = new Date(Date.now() - 60 * 24 * HOUR)
  const key = await createOriginKey({ userId: 'Acme Security <security@acme.example>' })
  for (const [provider, versions] of Object.entries(PROVIDERS)) {
    const size = provider === 'acme/cloud' ? { archiveBytes } : {}
    for (const version of versions)
      await origin.publish({
        provider,
        version,
        platforms: PLATFORMS,
        ...size,
        signedAt,
        ...(provider.startsWith('acme') && { key }),
      })
  }
  await origin.publish({ provider: 'acme/dns', version: '1.4.0', platforms: PLATFORMS, key })
  await origin.publish({
    provider: 'lumenfold/beacon',
    version: '0.9.3',
    platforms: PLATFORMS,
    key,
    listedKeys: [origin.key],
  })
  const needs = `terraform {\n  required_providers {\n    cloud = { source = "${HOST}/acme/cloud", version = ">= 5.0" }\n  }\n}\n`
  for (const version of ['6.4.0', '6.5.1'])
    publishFiles(origin, 'acme/vpc/cloud', version, { 'main.tf': needs, 'README.md': README })
}

/** The downloads of one `init`. Each project has its own version of the large provider. */
async function install(mirror: LocalMirror, turn: number, ask: Ask): Promise<void> {
  const cloud = ['4.67.0', '5.100.0', '6.2.0'][turn % PROJECTS.length] ?? ''
  const [other = '', versions = []] = Object.entries(PROVIDERS)[1 + ((turn % 4) % 3)] ?? []
  for (const [provider, version] of [
    ['acme/cloud', cloud],
    [other, versions.at(-1) ?? ''],
  ] as const) {
    await mirror.archive(provider, version, turn % 5 === 4 ? 'darwin_arm64' : 'linux_amd64', ask)
  }
}

async function causeTrouble(origin: TestOrigin, mirror: LocalMirror, jobs: readonly Ask[]): Promise<void> {
  for (const version of ['6.4.0', '6.5.1'])
    await mirror.ask(`/v1/modules/${HOST}/acme/vpc/cloud/${version}/archive/module.tar.gz`, jobs[1])
  await askAdmin(mirror, '/pins/production', { method: 'PUT', body: { items: ['acme/cloud 5.100.0'] } })
  await askAdmin(mirror, '/warm', {
    method: 'POST',
    body: { providers: [{ source: 'acme/random', version: '3.7.2' }] },
  })
  await mirror.archive('acme/random', '3.8.1', 'windows_arm64')
  await origin.publish({ provider: 'brightwharf/dockyard', version: '2.4.1', platforms: PLATFORMS })
  await askAdmin(mirror, '/refresh', { method: 'POST', body: { address: 'brightwharf/dockyard', version: '2.4.1' } })
  origin.fault({ host: CORP }, { status: 503 })
  await mirror.index(`${CORP}/corp/vault`, jobs[2])
  for (const ask of [jobs[0], jobs[1], jobs[0]]) await mirror.version('lumenfold/beacon', '0.9.3', ask)
}
