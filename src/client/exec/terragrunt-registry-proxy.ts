import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { delimiter, join } from 'node:path'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import { getKeyExchangeOptions } from '../../base/tls/key-exchange.ts'
import { createSelfSignedCertificate } from '../../base/tls/server-certificate.ts'
import { parseCliConfig } from '../../terraform/hcl/cli-config/cli-config.ts'
import { formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { fetchBufferedForCli } from '../http-request.ts'
import { rememberTerragruntModuleDownload } from '../prepare/terragrunt-module.ts'
import { formatTfTokenVariableName, readTfTokenVariables } from '../registry-tokens.ts'
import { isSameSecret } from './forwarder.ts'
import { TFR_PROXY_TOKEN_PREFIX } from './registry-fallback.ts'
import type { ExecSession } from './session.ts'
import type { TerragruntClientFinder } from './terragrunt-client.ts'
import { readUserCliConfiguration } from './user-cli-configuration.ts'

const ADDRESS = '127.0.0.1'
const TOKEN_VARIABLE = formatTfTokenVariableName(ADDRESS as Hostname)
const MODULES = '/v1/modules/'
/** Where Go looks for CA certificates on Linux, unless `SSL_CERT_DIR` is set. */
const SYSTEM_DIRECTORIES = ['/etc/ssl/certs', '/etc/pki/tls/certs']

interface Target {
  /** The registry that `tfr:///` means without `exec`. */
  readonly registry: Hostname
  readonly clients: TerragruntClientFinder
  readonly session: ExecSession
  /** What Terragrunt would get without this server. */
  readonly env: NodeJS.ProcessEnv
}

/**
 * Starts a module registry on loopback that passes requests to the forwarder, until `opened` is disposed of. Terragrunt
 * needs it because it ignores `host` blocks, and discovers services only over TLS.
 * @returns the variables that make it Terragrunt's default registry
 * @throws MirrorError `STORAGE_FAILED`, `STORAGE_FULL`
 */
export async function startTerragruntRegistryProxy(
  target: Target,
  opened: AsyncDisposableStack,
): Promise<NodeJS.ProcessEnv> {
  const { certificate, key } = await createSelfSignedCertificate(ADDRESS, new Date())
  const token = TFR_PROXY_TOKEN_PREFIX + randomBytes(24).toString('hex')
  const server = createServer({ cert: certificate, key, ...getKeyExchangeOptions() }, (incoming, outgoing) => {
    // Download URLs contain the forwarder's secret.
    if (!isSameSecret(incoming.headers.authorization, `Bearer ${token}`)) return void outgoing.writeHead(403).end()
    respond(incoming, outgoing, target).catch(() => outgoing.writeHead(502).end())
  })
  await once(server.listen(0, ADDRESS), 'listening')
  opened.defer(() => server.close().closeAllConnections())
  return {
    ...(await withStorageErrors('write to', 'the temporary directory', () =>
      trustCertificate(certificate, target, opened),
    )),
    TG_TF_DEFAULT_REGISTRY_HOST: `${ADDRESS}:${(server.address() as AddressInfo).port}`,
    // Not TG_TF_REGISTRY_TOKEN, which Terragrunt sends to other registries too.
    [TOKEN_VARIABLE]: token,
  }
}

/** Whether `host` is a server of `startTerragruntRegistryProxy`. A hook that runs another `exec` inherits it. */
export function isOwnTerragruntRegistryProxy(host: string, env: NodeJS.ProcessEnv): boolean {
  return host.startsWith(`${ADDRESS}:`) && env[TOKEN_VARIABLE]?.startsWith(TFR_PROXY_TOKEN_PREFIX) === true
}

/** Whether the user has a token for a registry of their own on 127.0.0.1. */
export function hasUserTfTokenForLoopback(env: NodeJS.ProcessEnv): boolean {
  return env[TOKEN_VARIABLE]?.startsWith(TFR_PROXY_TOKEN_PREFIX) === false
}

async function respond(
  { url = '', headers }: IncomingMessage,
  outgoing: ServerResponse,
  target: Target,
): Promise<void> {
  const json = { 'content-type': 'application/json' }
  if (url === '/.well-known/terraform.json')
    return void outgoing.writeHead(200, json).end(JSON.stringify({ 'modules.v1': MODULES }))
  if (!url.startsWith(MODULES)) return void outgoing.writeHead(404).end()
  const { registry, session } = target
  const path = url.slice(MODULES.length)
  const forwarded = new URL(`${session.settings.url}v1/modules/${registry}/${path}`)
  const token = await findUserToken(target)
  const sent = { 'user-agent': headers['user-agent'] ?? '', ...(token && { authorization: `Bearer ${token}` }) }
  const { status, body, headers: received } = await fetchBufferedForCli(forwarded, { headers: sent })
  const link = received['x-terraform-get']
  if (typeof link !== 'string') return void outgoing.writeHead(status, json).end(body)
  const [, address, version] = /^(.+)\/([^/]+)\/download$/.exec(path) ?? []
  if (address && version) await rememberTerragruntModuleDownload(session, { registry, address, version })
  outgoing.writeHead(204, { 'x-terraform-get': link }).end()
}

/** The user's token for the registry, in Terragrunt's order of precedence. Terragrunt ignores the port. */
async function findUserToken(target: Target): Promise<string | undefined> {
  const { registry, env } = target
  const host = registry.replace(/:\d+$/, '') as Hostname
  return readTfTokenVariables(env).get(host) ?? (await findConfiguredToken(host, target)) ?? env.TG_TF_REGISTRY_TOKEN
}

/** The token in the files of either client. If they disagree, the files that Terragrunt reads win. */
async function findConfiguredToken(host: Hostname, { clients, session, env }: Target): Promise<string | undefined> {
  const readToken = async (client: TerraformOrTofu) => {
    const configuration = await readUserCliConfiguration(client, session.restoreEnvironment(env), () => undefined)
    const { credentials } = parseCliConfig(formatHcl1(configuration), client)
    return credentials.findLast(({ label }) => label.toLowerCase() === host)?.token
  }
  const tokens = { terraform: await readToken('terraform'), tofu: await readToken('tofu') }
  if (tokens.tofu === undefined) return tokens.terraform
  if (tokens.terraform === undefined || tokens.terraform === tokens.tofu) return tokens.tofu
  return tokens[await clients.findForCredentials()]
}

/**
 * Extends `SSL_CERT_FILE` if the user has set only that, and otherwise `SSL_CERT_DIR`. Hooks inherit these variables,
 * and some programs read only one of them.
 */
async function trustCertificate(
  certificate: string,
  { session, env }: Target,
  opened: AsyncDisposableStack,
): Promise<NodeJS.ProcessEnv> {
  const directory = await mkdtemp(join(session.directory, 'trust-'))
  opened.defer(() => rm(directory, { recursive: true, force: true }))
  const file = join(directory, 'terramirror.pem')
  const own = env.SSL_CERT_FILE && !env.SSL_CERT_DIR && (await readFile(env.SSL_CERT_FILE).catch(() => undefined))
  await writeFile(file, own ? [own, '\n', certificate] : certificate)
  if (own) return { SSL_CERT_FILE: file }
  const others = env.SSL_CERT_DIR ? [env.SSL_CERT_DIR] : SYSTEM_DIRECTORIES.filter((each) => existsSync(each))
  return { SSL_CERT_DIR: [directory, ...others].join(delimiter) }
}
