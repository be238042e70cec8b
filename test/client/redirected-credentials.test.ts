import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import * as certificates from '../../src/base/net/ca-certificates.ts'
import { findGitHubOidcCredentials } from '../../src/client/credentials.ts'
import { startLoopbackForwarder } from '../../src/client/exec/forwarder.ts'
import { GIT_FORWARDER_SECRET_HEADER } from '../../src/client/exec/git-configuration.ts'
import { probeForwarderGitUrl } from '../../src/client/exec/git-routing.ts'
import { ExecDirectRegistryFallback } from '../../src/client/exec/registry-fallback.ts'
import type { ExecSession } from '../../src/client/exec/session.ts'
import { TerragruntClientFinder } from '../../src/client/exec/terragrunt-client.ts'
import { startTerragruntRegistryProxy } from '../../src/client/exec/terragrunt-registry-proxy.ts'
import { ExecTrafficRecorder } from '../../src/client/exec/traffic-recorder.ts'
import { fetchFollowingRedirectsForCli } from '../../src/client/http-request.ts'
import { OidcLoginClient } from '../../src/client/login/oidc-login-client.ts'
import { type ConnectedMirror, MirrorConnection } from '../../src/client/mirror-connection.ts'
import { diagnoseAdminListener } from '../../src/doctor/admin-listener.ts'
import type { DoctorContext } from '../../src/doctor/doctor-context.ts'
import { sendDoctorProbeRequest } from '../../src/doctor/probe-request.ts'
import { ORIGIN_FALLBACK_CHECK_PATH } from '../../src/terraform/protocol/client-profile.ts'
import type { Hostname } from '../../src/terraform/protocol/hostname.ts'
import {
  expectFollowedWithoutSecret,
  expectNotFollowed,
  HTTPS_REDIRECT_TARGETS,
  type RedirectingSite,
  PLANTED_SECRET as SECRET,
  type SendPlantedSecret,
  startRedirectingSite,
} from '../fixtures/redirecting-site.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { getSharedTestCa, startRecordingServer } from '../server/upstream/origin-fixture.ts'

type Case = [credential: string, send: SendPlantedSecret]

const { caPem } = await getSharedTestCa()
const BEARER = `Bearer ${SECRET}`

beforeEach(() => void vi.spyOn(certificates, 'listDefaultRootCas').mockReturnValue([caPem]))
afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

/** The site as a team's mirror. */
function connect({ origin }: RedirectingSite, token?: string): ConnectedMirror {
  const getToken = token === undefined ? undefined : async () => token
  const connection = new MirrorConnection({ url: new URL(origin), ca: [caPem], getToken })
  const profile = {} as ConnectedMirror['profile']
  return { connection, profile, isBuiltIn: false, [Symbol.dispose]: () => connection[Symbol.dispose]() }
}

async function fetchFromMirror(site: RedirectingSite): Promise<unknown> {
  using mirror = connect(site, SECRET)
  return await mirror.connection.fetch('v1/client')
}

/** The site is both the mirror, which allows the fallback, and the registry. */
async function askRegistryForDownload(site: RedirectingSite, modulesUrl = `${site.origin}/modules/`): Promise<unknown> {
  const path = `v1/modules/${site.host}/acme/net/aws/1.0.0/download`
  site.documents.set(`/${path}`, {})
  site.documents.set(`/${ORIGIN_FALLBACK_CHECK_PATH}`, { allowed: true })
  site.documents.set('/.well-known/terraform.json', { 'modules.v1': modulesUrl })
  using mirror = connect(site)
  using fallback = new ExecDirectRegistryFallback(mirror)
  const response = await fallback.request(path, {}, BEARER)
  response.resume()
  return await fallback.findOriginRedirect(path, 'UPSTREAM_STATUS')
}

async function refreshLogin(site: RedirectingSite): Promise<unknown> {
  return await (await discoverProvider(site)).refresh(SECRET)
}

async function revokeLogin(site: RedirectingSite): Promise<unknown> {
  return await (await discoverProvider(site)).revoke(SECRET)
}

function discoverProvider({ origin: issuer, documents }: RedirectingSite): Promise<OidcLoginClient> {
  const endpoints = { token_endpoint: `${issuer}/token`, revocation_endpoint: `${issuer}/revoke` }
  documents.set('/.well-known/openid-configuration', { issuer, ...endpoints })
  return OidcLoginClient.discover({ issuer, clientId: 'terramirror', audience: 'mirror', scopes: [], parameters: {} })
}

async function requestGitHubToken({ origin }: RedirectingSite): Promise<unknown> {
  vi.stubEnv('ACTIONS_ID_TOKEN_REQUEST_URL', `${origin}/token`)
  vi.stubEnv('ACTIONS_ID_TOKEN_REQUEST_TOKEN', SECRET)
  return await findGitHubOidcCredentials('mirror')?.getToken()
}

async function runAdminCommand({ origin }: RedirectingSite): Promise<unknown> {
  await using directory = await createTempDirectory()
  const caFile = join(directory.path, 'ca.pem')
  await writeFile(caFile, caPem)
  return await runCommand(['origins', '--server', origin, '--ca-file', caFile, '--token', SECRET])
}

function probeAsDoctor({ origin }: RedirectingSite): Promise<unknown> {
  const login = { authorization: BEARER, roots: [caPem] }
  return sendDoctorProbeRequest(new URL(origin), { login }, AbortSignal.timeout(60_000))
}

async function checkAdminApiAsDoctor({ origin }: RedirectingSite): Promise<unknown> {
  await using directory = await createTempDirectory()
  const certFile = join(directory.path, 'ca.pem')
  await writeFile(certFile, caPem)
  const admin = { token: SECRET, listen: { host: 'localhost', port: Number(new URL(origin).port) } }
  const config = { admin, listen: { tls: { certFile } }, stateDir: directory.path }
  return await diagnoseAdminListener({ config, env: {}, isRunning: true } as DoctorContext, AbortSignal.timeout(60_000))
}

/** The site stands in for the forwarder. Like Terragrunt, the client follows any redirect that it gets. */
async function requestAsTerragrunt({ origin }: RedirectingSite): Promise<unknown> {
  await using opened = new AsyncDisposableStack()
  const directory = opened.use(await createTempDirectory()).path
  const caFile = join(directory, 'ca.pem')
  await writeFile(caFile, caPem)
  const session = { directory, settings: { url: `${origin}/` }, restoreEnvironment: (env) => env } as ExecSession
  const env = { HOME: directory, SSL_CERT_FILE: caFile, TG_TF_REGISTRY_TOKEN: SECRET }
  const clients = new TerragruntClientFinder({ program: 'terragrunt', args: [], session, env }, [])
  const variables = await startTerragruntRegistryProxy(
    { registry: 'registry.test.example' as Hostname, clients, session, env },
    opened,
  )
  const url = new URL(`https://${variables.TG_TF_DEFAULT_REGISTRY_HOST}/v1/modules/acme/net/aws/versions`)
  const headers = { authorization: `Bearer ${variables.TF_TOKEN_127_0_0_1}` }
  return await fetchFollowingRedirectsForCli(url, { headers }, [await readFile(variables.SSL_CERT_FILE ?? '', 'utf8')])
}

const FOLLOWED: Case[] = [
  ["the user's token for a registry", askRegistryForDownload],
  ['a custom header', ({ origin }) => fetchFollowingRedirectsForCli(new URL(origin), { headers: { 'x-key': SECRET } })],
  ["a URL's password", ({ host }) => fetchFollowingRedirectsForCli(new URL(`https://me:${SECRET}@${host}`), {})],
]

const NOT_FOLLOWED: Case[] = [
  ["the mirror's token", fetchFromMirror],
  ['a refresh token to renew', refreshLogin],
  ['a refresh token to revoke', revokeLogin],
  ["a GitHub job's request token", requestGitHubToken],
  ['the admin token', runAdminCommand],
  ['the token that doctor checks', probeAsDoctor],
  ['the admin token that doctor checks', checkAdminApiAsDoctor],
  ["Terragrunt's token for a registry", requestAsTerragrunt],
]

describe.each(HTTPS_REDIRECT_TARGETS)('at a redirect to %s', (target) => {
  test.each(FOLLOWED)('a command continues without %s', (_, send) => expectFollowedWithoutSecret(target, send))
})

test("a command with the user's token for a registry follows no redirect to plain HTTP", () =>
  expectNotFollowed('plain HTTP', askRegistryForDownload))

test.each(NOT_FOLLOWED)('a command with %s follows no redirect, not even to another port of its host', (_, send) =>
  expectNotFollowed('another port', send),
)

test("exec sends the user's token for a registry to no service on plain HTTP", () =>
  expectFollowedWithoutSecret('plain HTTP', async (site) => {
    await askRegistryForDownload(site)
    await askRegistryForDownload(site, `${site.targetOrigin}/modules/`)
  }))

test("exec's forwarder passes neither the client's token to the mirror, nor the mirror's redirect to the client", async () => {
  await using site = await startRedirectingSite('plain HTTP')
  using mirror = connect(site)
  using forwarder = await startLoopbackForwarder(mirror, new ExecTrafficRecorder(site.origin))
  const url = `${forwarder.url}${forwarder.secret}/v1/modules/${site.host}/acme/net/aws/versions`
  const response = await fetch(url, {
    headers: { authorization: BEARER, 'user-agent': 'Terraform' },
    redirect: 'manual',
  })
  expect(site.redirected).toEqual([expect.stringContaining('Terraform')])
  expect(site.redirected.join()).not.toContain(SECRET)
  expect([response.status, response.headers.get('location'), site.atTarget]).toEqual([307, null, []])
})

test("exec's git probe does not take the forwarder's secret to the host that the forwarder redirects to", async () => {
  await using host = await startRecordingServer((_, response) => response.end(), { http: true })
  const prefix = `http://127.0.0.1:${host.port}/`
  await using forwarder = await startRecordingServer(
    (_, response) => response.writeHead(302, { location: prefix }).end(),
    { http: true },
  )
  const url = `http://127.0.0.1:${forwarder.port}/`
  const target = await probeForwarderGitUrl(`${prefix}net.git`, {
    url,
    secret: SECRET,
    routes: [{ prefix, target: url }],
  })
  expect(forwarder.requests.map(({ headers }) => headers[GIT_FORWARDER_SECRET_HEADER.toLowerCase()])).toEqual([SECRET])
  expect([host.requests.length, target]).toEqual([0, undefined])
})
