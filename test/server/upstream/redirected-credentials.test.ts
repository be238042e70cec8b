import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createSecureContext } from 'node:tls'
import { afterEach, describe, test, vi } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { KubeApiClient } from '../../../src/gateway/kubernetes/api-client.ts'
import { OriginClientPool } from '../../../src/server/startup/origin-clients.ts'
import { type BucketSettings, openBucket } from '../../../src/server/store/bucket/open-bucket.ts'
import type { OriginClientOptions } from '../../../src/server/upstream/http/origin-client.ts'
import type { OriginClient, UpstreamMetadataRequest } from '../../../src/server/upstream/http-client.ts'
import {
  NetworkMirrorUpstream,
  type NetworkMirrorUpstreamParts,
} from '../../../src/server/upstream/network-mirror/network-mirror-upstream.ts'
import { fetchIssuerKeys, postToIssuer } from '../../../src/server/upstream/openid-issuer.ts'
import { ReleaseSiteUpstream } from '../../../src/server/upstream/release-site/release-site-upstream.ts'
import { PROGRAM_VERSION_LIST_SOURCES } from '../../../src/server/upstream/release-site/version-sources.ts'
import type { Hostname } from '../../../src/terraform/protocol/hostname.ts'
import { MIRRORED_PROGRAMS } from '../../../src/terraform/protocol/programs.ts'
import {
  expectFollowedWithoutSecret,
  expectNotFollowed,
  HTTPS_REDIRECT_TARGETS,
  REDIRECT_TARGETS,
  type RedirectingSite,
  PLANTED_SECRET as SECRET,
  type SendPlantedSecret,
} from '../../fixtures/redirecting-site.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { fetchModuleLocation } from './module-location-fixture.ts'
import {
  archiveRequest,
  createTestOriginClient,
  createTestOriginOptions,
  getSharedTestCa,
  metadataRequest,
} from './origin-fixture.ts'

type Settings = Partial<OriginClientOptions>
type Case = [credential: string, send: SendPlantedSecret]

/** So that the address guard does not stop a request before its credentials are chosen. */
const ANY_TARGET = { allowHttp: true, allowPrivateAddresses: true, retries: 0 }
const TOKEN = { token: () => SECRET }

afterEach(() => void vi.unstubAllEnvs())

const asOrigin = ({ host }: RedirectingSite): Settings => ({ ...TOKEN, hostname: host as Hostname })
const withHostToken = ({ host }: RedirectingSite): Settings => ({ hosts: new Map([[host, { token: SECRET }]]) })
const withHostLogin = ({ host }: RedirectingSite): Settings => ({ hosts: new Map([[host, { basic: `me:${SECRET}` }]]) })
const urlWithLogin = ({ host }: RedirectingSite): string => `https://me:${SECRET}@${host}`

async function fetchMetadata(url: string, settings: Settings, options: { trusted?: boolean } = {}): Promise<unknown> {
  await using client = await createTestOriginClient(undefined, { ...ANY_TARGET, ...settings })
  return await client.fetchMetadata(metadataRequest(url, options))
}

function fetchModule(location: string, settings: Settings = {}, withOriginToken = false): Promise<void> {
  return fetchModuleLocation(location, { ...ANY_TARGET, ...settings }, { withOriginToken })
}

async function fetchKeys({ origin }: RedirectingSite): Promise<unknown> {
  await using client = await createTestOriginClient(undefined, { ...ANY_TARGET, ...TOKEN })
  return await fetchIssuerKeys({ issuer: origin }, client, AbortSignal.timeout(60_000))
}

/** Makes the site name the target as Terraform's module pages do. */
function withPage(site: RedirectingSite): RedirectingSite {
  site.redirect = (_, response) => response.setHeader('x-terraform-get', `${site.targetOrigin}/net.zip`).end()
  return site
}

/** The first checksum file is redirected to the target, and the second is at the target. */
async function fetchWithChecksumFiles(site: RedirectingSite): Promise<void> {
  for (const origin of [site.origin, site.targetOrigin]) {
    const checksum = `file:${encodeURIComponent(`${origin}/sums`)}`
    await fetchModule(`${urlWithLogin(site)}/net.zip?checksum=${checksum}`).catch(() => undefined)
  }
}

/** Like `fetchWithChecksumFiles`, for the archives that a network mirror lists. */
async function fetchFromNetworkMirror({ origin, targetOrigin }: RedirectingSite): Promise<void> {
  await using client = await createTestOriginClient(undefined, { ...ANY_TARGET, ...TOKEN })
  const parts = { client, baseUrl: new URL(origin), maxArchiveBytes: 1_000, maxKeptBytes: 1_000 }
  const upstream = new NetworkMirrorUpstream(parts as unknown as NetworkMirrorUpstreamParts)
  for (const url of [`${origin}/a.zip`, `${targetOrigin}/a.zip`]) {
    await upstream.openArchive({ archiveUrl: url }, archiveRequest(url)).catch(() => undefined)
  }
}

/** The site stands in for GitHub. */
async function listTerragruntVersions({ origin }: RedirectingSite): Promise<unknown> {
  await using real = await createTestOriginClient(undefined, ANY_TARGET)
  const client: OriginClient = {
    ...real,
    fetchMetadata: (request) =>
      real.fetchMetadata({
        ...request,
        url: String(request.url).replace(PROGRAM_VERSION_LIST_SOURCES.terragrunt.url, origin),
      }),
  }
  const program = MIRRORED_PROGRAMS.terragrunt
  const gitLogin = { user: 'me', password: SECRET }
  const upstream = new ReleaseSiteUpstream({ program, url: undefined, client, gitLogin, maxArchiveBytes: 1_000 })
  return await upstream.versions(program.address, metadataRequest(origin))
}

async function requestParent({ origin }: RedirectingSite): Promise<unknown> {
  await using directory = await createTempDirectory()
  const file = join(directory.path, 'config.yaml')
  await writeFile(file, JSON.stringify({ parent: { url: origin, tokenFile: 'token', caFile: 'ca.pem' } }))
  await writeFile(join(directory.path, 'token'), SECRET)
  await writeFile(join(directory.path, 'ca.pem'), (await getSharedTestCa()).caPem)
  const config = await loadConfig({ file, set: [], cwd: directory.path, env: {} })
  await using clients = await OriginClientPool.create({ ...(await createTestOriginOptions({})), config, now: Date.now })
  return await clients.parent().fetchMetadata(metadataRequest(origin))
}

/** Makes the site redirect only after git has sent a login. */
function withChallenge(site: RedirectingSite): RedirectingSite {
  const { redirect } = site
  site.redirect = (request, response) => {
    if (request.headers.authorization) redirect(request, response)
    else response.writeHead(401, { 'www-authenticate': 'Basic realm="site"' }).end()
  }
  return site
}

async function postToSite({ origin }: RedirectingSite, request: Pick<UpstreamMetadataRequest, 'form' | 'login'>) {
  await using client = await createTestOriginClient(undefined, ANY_TARGET)
  return await postToIssuer({ ...request, url: `${origin}/token`, signal: AbortSignal.timeout(60_000) }, client)
}

async function readBucket({ origin }: RedirectingSite, settings: Partial<BucketSettings>): Promise<unknown> {
  const secureContext = createSecureContext({ ca: (await getSharedTestCa()).caPem })
  const network = { trust: () => secureContext }
  using bucket = await openBucket({ bucket: 'cache', endpoint: origin, network, ...settings })
  return await bucket.read('record.json')
}

function readS3Bucket(site: RedirectingSite): Promise<unknown> {
  vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true')
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'id')
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'key')
  vi.stubEnv('AWS_SESSION_TOKEN', SECRET)
  return readBucket(site, { region: 'us-east-1' })
}

/** The site is both Entra ID and the storage account. Without a `token`, it redirects the sign-in. */
function readAzureBucket(site: RedirectingSite, { clientSecret, token }: { clientSecret: string; token?: string }) {
  const tenant = `${site.origin}/tenant`
  site.documents.set('/tenant/v2.0/.well-known/openid-configuration', {
    issuer: `${tenant}/v2.0`,
    authorization_endpoint: `${tenant}/authorize`,
    token_endpoint: `${tenant}/token`,
    jwks_uri: `${tenant}/keys`,
  })
  if (token) site.documents.set('/tenant/token', { token_type: 'Bearer', access_token: token, expires_in: 3_600 })
  const env = {
    AZURE_AUTHORITY_HOST: site.origin,
    AZURE_TENANT_ID: 'tenant',
    AZURE_CLIENT_ID: 'mirror',
    AZURE_CLIENT_SECRET: clientSecret,
  }
  return readBucket(site, { azure: { account: 'account' }, endpoint: `${site.origin}/account`, env })
}

/** The key itself is never sent. Its signature follows the account's name in `Authorization`. */
function readAzureBucketWithKey(site: RedirectingSite): Promise<unknown> {
  return readBucket(site, { azure: { account: SECRET, key: btoa('key') }, endpoint: `${site.origin}/account`, env: {} })
}

async function requestKubernetes({ origin: server }: RedirectingSite): Promise<unknown> {
  const tls = { ca: (await getSharedTestCa()).caPem }
  await using client = new KubeApiClient({ server, namespace: 'default', tls, readToken: async () => SECRET })
  return await client.send({ method: 'GET', path: '/api' })
}

const FOLLOWED: Case[] = [
  ["the origin's token", (site) => fetchMetadata(site.origin, asOrigin(site))],
  ["the origin's token for a service", (site) => fetchMetadata(site.origin, TOKEN, { trusted: true })],
  ["the origin's token for an archive", (site) => fetchModule(`${site.origin}/net.zip`, TOKEN, true)],
  ["a host's token", (site) => fetchMetadata(site.origin, withHostToken(site))],
  ["a host's password", (site) => fetchModule(`${site.origin}/net.zip`, withHostLogin(site))],
  ["the token in a URL's query", (site) => fetchModule(`${site.origin}/net.zip?token=${SECRET}`)],
  ["the password in an archive's URL", (site) => fetchModule(`${urlWithLogin(site)}/net.zip`)],
  ["the password in a page's URL", (site) => fetchModule(`${urlWithLogin(site)}/net`)],
  ['the password of a page with X-Terraform-Get', (site) => fetchModule(`${urlWithLogin(withPage(site))}/net`)],
  [
    "the origin's token for a page with X-Terraform-Get",
    (site) => fetchModule(`${withPage(site).origin}/net`, asOrigin(site), true),
  ],
  ["the origin's token for a network mirror's archive", fetchFromNetworkMirror],
  ["an archive's password for its checksum file", fetchWithChecksumFiles],
  ["the token for an OIDC issuer's keys", fetchKeys],
  ["the git login for a program's versions", listTerragruntVersions],
]

const FOLLOWED_BY_GIT: Case[] = [
  ["the origin's token", (site) => fetchModule(`git::${site.origin}/net.git`, asOrigin(site))],
  ["the password in a repository's URL", (site) => fetchModule(`git::${urlWithLogin(site)}/net.git`)],
  [
    'a password that the host has asked for',
    (site) => fetchModule(`git::${withChallenge(site).origin}/net.git`, withHostLogin(site)),
  ],
]

/** These clients follow no redirect, which also protects their request bodies, signatures and client certificates. */
const NOT_FOLLOWED: Case[] = [
  ["a sidecar's token for its parent", requestParent],
  ["an OIDC sign-in's code", (site) => postToSite(site, { form: `code=${SECRET}` })],
  ["an OIDC client's secret", (site) => postToSite(site, { form: '', login: { user: 'mirror', password: SECRET } })],
  ["an S3 bucket's session token", readS3Bucket],
  ["an Azure container's token", (site) => readAzureBucket(site, { clientSecret: 'other', token: SECRET })],
  ["an Azure service principal's secret", (site) => readAzureBucket(site, { clientSecret: SECRET })],
  ["an Azure account key's signature", readAzureBucketWithKey],
  ["the gateway's Kubernetes token", requestKubernetes],
]

describe.each(REDIRECT_TARGETS)('at a redirect to %s', (target) => {
  test.each(FOLLOWED)('the mirror continues without %s', (_, send) => expectFollowedWithoutSecret(target, send))
})

test.each(NOT_FOLLOWED)('a request with %s follows no redirect, not even to another port of its host', (_, send) =>
  expectNotFollowed('another port', send),
)

describe.runIf(hasPrograms('git'))("the mirror's git", () => {
  describe.each(HTTPS_REDIRECT_TARGETS)('at a redirect to %s', (target) => {
    test.each(FOLLOWED_BY_GIT)('continues without %s', (_, send) => expectFollowedWithoutSecret(target, send))
  })

  test('follows no redirect to plain HTTP', () =>
    expectNotFollowed('plain HTTP', (site) => fetchModule(`git::${site.origin}/net.git`, withHostToken(site))))
})
