import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { join } from 'node:path'
import { promisify } from 'node:util'
import {
  MIRROR_PROCESS_ENV,
  type MirrorRequestOptions,
  type TestMirror,
  type TestMirrorResponse,
} from '../../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../../fixtures/module-client.ts'
import { DEFAULT_ORIGIN_HOSTS, startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../fixtures/origin/provider-archive.ts'
import { fileReply } from '../../fixtures/origin/reply.ts'
import { PROGRAM } from '../../programs.ts'

/** Both teams use the first host, and only the red team uses the second. */
export const [SHARED_REGISTRY_HOST, RED_TEAM_REGISTRY_HOST, ISSUER_HOST] = DEFAULT_ORIGIN_HOSTS

/** The token with this name. Every secret of these tests contains `planted`. */
export function getTestToken(name: string): string {
  return `planted-${hash('sha256', name).slice(0, 24)}`
}

/** Request options with the token of this name. */
export function withTestToken(name: string, { headers, ...options }: MirrorRequestOptions = {}): MirrorRequestOptions {
  return { ...options, headers: { ...headers, authorization: `Bearer ${getTestToken(name)}` } }
}

/** The entry of `auth.tokens` for the token of this name. */
export function createTokenConfig(name: string, more: object = {}): object {
  return { sha256: hash('sha256', getTestToken(name)), ...more }
}

/** The configuration of two teams, red and blue. Each sees the namespace `acme` and its own. */
export function twoTeamsConfig({ tokens, ...auth }: Record<string, unknown> & { tokens?: object } = {}) {
  const policy = (...bases: string[]) => ({
    providers: { include: bases.map((base) => `${base}/*`) },
    modules: { include: bases.map((base) => `${base}/*/*`) },
  })
  return {
    auth: {
      ...auth,
      tokens: {
        red: createTokenConfig('red', { policy: 'red', inPath: true }),
        blue: createTokenConfig('blue', { policy: 'blue' }),
        revoked: createTokenConfig('revoked', { revoked: true }),
        expired: createTokenConfig('expired', { policy: 'red', expires: '2020-01-01' }),
        ...tokens,
      },
    },
    policies: {
      red: policy(`${SHARED_REGISTRY_HOST}/acme`, `${SHARED_REGISTRY_HOST}/red`, `${RED_TEAM_REGISTRY_HOST}/*`),
      blue: policy(`${SHARED_REGISTRY_HOST}/acme`, `${SHARED_REGISTRY_HOST}/blue`),
      public: policy(`${SHARED_REGISTRY_HOST}/acme`),
    },
  }
}

/** An origin with the provider `widget` and the module `net/aws` in each namespace. The caller disposes of it. */
export async function startTwoTeamsOrigin(versions = ['1.0.0', '1.1.0']): Promise<TestOrigin> {
  const origin = await startOrigin()
  const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# net\n') })
  for (const host of [SHARED_REGISTRY_HOST, RED_TEAM_REGISTRY_HOST])
    origin.page(host, '/files/net.zip', fileReply(body, sha256))
  for (const namespace of ['acme', 'red', 'blue', `${RED_TEAM_REGISTRY_HOST}/red`]) {
    for (const version of versions) {
      await origin.publish({ provider: `${namespace}/widget`, version, platforms: ['linux_amd64', 'linux_arm64'] })
      origin.publishModule({ module: `${namespace}/net/aws`, version, location: '/files/net.zip' })
    }
  }
  return origin
}

/** The paths of all metadata of version 1.0.0 in a namespace, which is given with its host. */
export function getMetadataPaths(namespace: string) {
  return {
    index: `/providers/${namespace}/widget/index.json`,
    version: `/providers/${namespace}/widget/1.0.0.json`,
    versions: `/v1/providers/${namespace}/widget/versions`,
    download: `/v1/providers/${namespace}/widget/1.0.0/download/linux/amd64`,
    moduleVersions: `/v1/modules/${namespace}/net/aws/versions`,
    location: `/v1/modules/${namespace}/net/aws/1.0.0/download`,
  }
}

/** The paths of all files that the metadata links to, as one caller gets them. */
export async function fetchDownloadLinks(mirror: TestMirror, namespace: string, options: MirrorRequestOptions) {
  const { version, download, location } = getMetadataPaths(namespace)
  const resolve = (link: unknown, from: string) => new URL(String(link), new URL(from, mirror.url)).pathname
  const registry = (await mirror.request(download, options)).json()
  const module = await requestModuleDownload(mirror, `${namespace}/net/aws`, '1.0.0', options)
  return {
    archive: resolve((await mirror.request(version, options)).json().archives.linux_amd64.url, version),
    registryArchive: resolve(registry.download_url, download),
    sums: resolve(registry.shasums_url, download),
    signature: resolve(registry.shasums_signature_url, download),
    module: resolve(module.headers['x-terraform-get'], location),
  }
}

export function stripLinkSignature(link: string): string {
  return link.replace(/\/~[^/]+/, '')
}

/** `200`, or the status and code of an error, such as `401 TOKEN_REVOKED`. */
export async function getStatusAndErrorCode(pending: Promise<TestMirrorResponse>): Promise<string> {
  const response = await pending
  return response.status < 400 || response.body.length === 0
    ? `${response.status}`
    : `${response.status} ${response.json().code}`
}

/** Runs an operator command against a mirror, and returns its output. */
export async function runOperatorCommand(mirror: TestMirror, ...args: string[]): Promise<string> {
  const [program, ...first] = PROGRAM
  const where = ['--config', join(mirror.directory, 'config.yaml'), '--server', mirror.adminUrl]
  return (await promisify(execFile)(program, [...first, ...args, ...where], { env: MIRROR_PROCESS_ENV })).stdout
}
