import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type Answer, type Ask, PROCESS_ENV, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { askModule } from '../../fixtures/module-client.ts'
import { DEFAULT_HOSTS, startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { zipArchive } from '../../fixtures/origin/provider-archive.ts'
import { fileReply } from '../../fixtures/origin/reply.ts'
import { PROGRAM } from '../../programs.ts'

/** Both teams use the first host, and only the red team uses the second. */
export const [HOST, RED_HOST, ISSUER_HOST] = DEFAULT_HOSTS

/** The token with this name. Every secret of these tests contains `planted`. */
export function tokenOf(name: string): string {
  return `planted-${hash('sha256', name).slice(0, 24)}`
}

/** Request options with the token of this name. */
export function as(name: string, { headers, ...options }: Ask = {}): Ask {
  return { ...options, headers: { ...headers, authorization: `Bearer ${tokenOf(name)}` } }
}

/** The entry of `auth.tokens` for the token of this name. */
export function tokenEntry(name: string, more: object = {}): object {
  return { sha256: hash('sha256', tokenOf(name)), ...more }
}

/** The configuration of two teams, red and blue. Each sees the namespace `acme` and its own. */
export function twoTeams({ tokens, ...auth }: Record<string, unknown> & { tokens?: object } = {}) {
  const policy = (...bases: string[]) => ({
    providers: { include: bases.map((base) => `${base}/*`) },
    modules: { include: bases.map((base) => `${base}/*/*`) },
  })
  return {
    auth: {
      ...auth,
      tokens: {
        red: tokenEntry('red', { policy: 'red', inPath: true }),
        blue: tokenEntry('blue', { policy: 'blue' }),
        revoked: tokenEntry('revoked', { revoked: true }),
        expired: tokenEntry('expired', { policy: 'red', expires: '2020-01-01' }),
        ...tokens,
      },
    },
    policies: {
      red: policy(`${HOST}/acme`, `${HOST}/red`, `${RED_HOST}/*`),
      blue: policy(`${HOST}/acme`, `${HOST}/blue`),
      public: policy(`${HOST}/acme`),
    },
  }
}

/** An origin with the provider `widget` and the module `net/aws` in each namespace. The caller disposes of it. */
export async function startTeamsOrigin(versions = ['1.0.0', '1.1.0']): Promise<TestOrigin> {
  const origin = await startOrigin()
  const { body, sha256 } = await zipArchive({ 'main.tf': Buffer.from('# net\n') })
  for (const host of [HOST, RED_HOST]) origin.page(host, '/files/net.zip', fileReply(body, sha256))
  for (const namespace of ['acme', 'red', 'blue', `${RED_HOST}/red`]) {
    for (const version of versions) {
      await origin.publish({ provider: `${namespace}/widget`, version, platforms: ['linux_amd64', 'linux_arm64'] })
      origin.publishModule({ module: `${namespace}/net/aws`, version, location: '/files/net.zip' })
    }
  }
  return origin
}

/** The paths of all metadata of version 1.0.0 in a namespace, which is given with its host. */
export function documentsOf(namespace: string) {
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
export async function linksOf(mirror: TestMirror, namespace: string, options: Ask) {
  const { version, download, location } = documentsOf(namespace)
  const resolve = (link: unknown, from: string) => new URL(String(link), new URL(from, mirror.url)).pathname
  const registry = (await mirror.request(download, options)).json()
  const module = await askModule(mirror, `${namespace}/net/aws`, '1.0.0', options)
  return {
    archive: resolve((await mirror.request(version, options)).json().archives.linux_amd64.url, version),
    registryArchive: resolve(registry.download_url, download),
    sums: resolve(registry.shasums_url, download),
    signature: resolve(registry.shasums_signature_url, download),
    module: resolve(module.headers['x-terraform-get'], location),
  }
}

export function unsigned(link: string): string {
  return link.replace(/\/~[^/]+/, '')
}

/** `200`, or the status and code of an error, such as `401 TOKEN_REVOKED`. */
export async function resultOf(pending: Promise<Answer>): Promise<string> {
  const response = await pending
  return response.status < 400 || response.body.length === 0
    ? `${response.status}`
    : `${response.status} ${response.json().code}`
}

/** Runs an operator command against a mirror, and returns its output. */
export async function operate(mirror: TestMirror, ...args: string[]): Promise<string> {
  const [program, ...first] = PROGRAM
  const where = ['--config', join(mirror.directory, 'config.yaml'), '--server', mirror.adminUrl]
  return (await promisify(execFile)(program, [...first, ...args, ...where], { env: PROCESS_ENV })).stdout
}
