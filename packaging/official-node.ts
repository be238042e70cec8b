import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import type { PublicSigningKey } from '../src/terraform/protocol/unverified-release.ts'
import { parseSha256Sums } from '../src/terraform/verify/sha256sums.ts'
import { verifyOpenPgpSignature } from '../src/terraform/verify/signature.ts'
import { computeFileSha256 } from './archive.ts'
import { getLockedNpmPackage } from './lock-file.ts'
import { type CpuArchitecture, getNodePackagePath, writeNodeRuntime } from './node-runtime.ts'
import { PACKAGE_ARCHITECTURES } from './package.ts'

/** Where the Node.js project publishes. The URLs end with a slash. */
export interface NodeReleaseSource {
  readonly releasesUrl: string
  /** Has `FINGERPRINT.asc` for each releaser. The keys are downloaded so that renewals and revocations count. */
  readonly keysUrl: string
  /** The only primary keys that are trusted, in uppercase. */
  readonly fingerprints: readonly string[]
}

const OFFICIAL: NodeReleaseSource = {
  releasesUrl: 'https://nodejs.org/dist/',
  keysUrl: 'https://github.com/nodejs/release-keys/raw/HEAD/keys/',
  // The active releasers in the README of that repository.
  fingerprints: [
    '5BE8A3F6C8A5C01D106C0AD820B1A390B168D356',
    'DD792F5973C6DE52C432CBDAC77ABFA00DDBF2B7',
    'CC68F5A3106FF448322E48ED27F5E38D5B0A215F',
    '8FCCA13FEF1D0C2E91008E09770F7A9A5AE15600',
    '890C08DB8579162FEE0DF9DB8BEAB4DFCF555EF4',
    'C82FA3AE1CBEDC6BE46B9360C43CEC45C17AB93C',
    '108F52B48DB57BB0CC439B2997B01419BD92F80A',
    '655F3B5C1FB3FA8D1A0CA6BDE4A7D232B936D2FD',
    'A363A499291CBBC940DD62E41F10027AF002F8B0',
  ],
}
const DOWNLOAD_TIMEOUT_MS = 300_000

/**
 * Checks, without running it, that a binary is the official build of the version in the lock file. The signed
 * checksums cover only archives, so this downloads the official archive and compares the two binaries.
 * @throws Error if they differ, or if anything cannot be downloaded or verified
 */
export async function verifyNodeBinary(
  binary: string,
  architecture: CpuArchitecture,
  source: NodeReleaseSource,
): Promise<void> {
  const { version } = getLockedNpmPackage(getNodePackagePath(architecture))
  const release = `${source.releasesUrl}v${version}/`
  const name = `node-v${version}-linux-${architecture}.tar.gz`
  const checksums = parseSha256Sums(await downloadSigned(`${release}SHASUMS256.txt`, source))

  await using directory = await mkdtempDisposable(join(tmpdir(), 'terramirror-node-'))
  const official = join(directory.path, name)
  await writeFile(official, (await download(release + name)).body ?? '')
  if ((await computeFileSha256(official)) !== checksums.find(name))
    throw new Error(`${release}${name} does not match the signed checksums`)
  if ((await computeFileSha256(binary)) !== (await hashMember(official, '*/bin/node')))
    throw new Error(`node-linux-${architecture} differs from ${release}${name}; do not run or publish it`)
}

async function downloadSigned(url: string, { keysUrl, fingerprints }: NodeReleaseSource): Promise<Uint8Array> {
  const data = await (await download(url)).bytes()
  const signature = await (await download(`${url}.sig`)).bytes()
  const keys: PublicSigningKey[] = []
  for (const fingerprint of fingerprints)
    keys.push({ asciiArmor: await (await download(`${keysUrl}${fingerprint}.asc`)).text(), document: {} })
  // Like publishers in a registry, releasers extend a key without updating its published copy. Revocations still count.
  const rules = { now: new Date(), expiredKeys: 'accept', areKeysFromRegistry: true, upstreamUrl: url } as const
  const signer = (await verifyOpenPgpSignature(data, signature, keys, rules)).fingerprint.toUpperCase()
  if (!fingerprints.includes(signer)) throw new Error(`${url} is signed by ${signer}, which is not a release key`)
  return data
}

async function download(url: string): Promise<Response> {
  const response = await fetch(url, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) }).catch((error: Error) => {
    throw new Error(`cannot download ${url} (${error.cause ?? error})`)
  })
  if (response.ok) return response
  await response.body?.cancel()
  throw new Error(`cannot download ${url} (HTTP ${response.status})`)
}

async function hashMember(archive: string, pattern: string): Promise<string> {
  const args = ['-xOzf', archive, '--wildcards', '--no-wildcards-match-slash', pattern]
  const tar = spawn('tar', args, { stdio: ['ignore', 'pipe', 'ignore'] })
  const hash = createHash('sha256')
  const [[code]] = await Promise.all([once(tar, 'close'), pipeline(tar.stdout, hash)])
  if (code !== 0) throw new Error(`cannot read ${pattern} in ${archive}`)
  return hash.digest('hex')
}

/**
 * Checks the binaries that the lock file pins, which are those of the offline packages. There is no npm script for
 * this, because it would run on the binary under test.
 */
async function main(): Promise<void> {
  if (process.execPath.includes(getNodePackagePath(process.arch as CpuArchitecture)))
    throw new Error('the bundled Node.js cannot verify itself; run this file with an official Node.js')
  for (const architecture of PACKAGE_ARCHITECTURES) {
    await using runtime = await mkdtempDisposable(join(tmpdir(), 'terramirror-node-'))
    await writeNodeRuntime(architecture, runtime.path)
    await verifyNodeBinary(join(runtime.path, 'bin/node'), architecture, OFFICIAL)
    process.stdout.write(`node-linux-${architecture} is the official Node.js\n`)
  }
}

if (import.meta.main) {
  await main().catch((error: Error) => {
    process.stderr.write(`Cannot verify Node.js: ${error.message}\n`)
    process.exitCode = 1
  })
}
