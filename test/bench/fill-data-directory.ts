import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { sha256Hex } from '../../src/server/store/digest.ts'
import { recordFilePath } from '../../src/server/store/disk/record-path.ts'
import { createZipArchive } from '../fixtures/origin/provider-archive.ts'
import { readReplyBody } from '../fixtures/origin/reply.ts'

const HOST = 'registry.terraform.io'
export const GENERATED_PACKAGE_PLATFORMS = [
  'darwin_arm64',
  'linux_amd64',
  'linux_arm64',
  'windows_amd64',
  'windows_arm64',
]
const CONCURRENCY = 64
const DATE = '2026-01-01T00:00:00.000Z'
const ZIP = await readReplyBody((await createZipArchive({ 'terraform-provider-bench': Buffer.from('program') })).body)

export interface GeneratedPackage {
  /** `registry.terraform.io/bench/p7`. */
  readonly provider: string
  readonly version: string
  readonly platform: string
}

/**
 * Writes a data directory with this many packages, as the mirror would, except that each archive has only a few unique
 * bytes. Nothing is synced, so 100,000 packages take half a minute. Resolves to the last package.
 */
export async function fillDataDirectory(
  dataDir: string,
  packages: number,
  versionsPerProvider = 10,
): Promise<GeneratedPackage> {
  const perProvider = versionsPerProvider * GENERATED_PACKAGE_PLATFORMS.length
  await mkdir(dataDir, { recursive: true })
  await writeFile(join(dataDir, 'format'), '1\n')
  let last: GeneratedPackage | undefined
  const versions = function* () {
    for (let first = 0; first < packages; first += GENERATED_PACKAGE_PLATFORMS.length) {
      const address = `${HOST}/bench/p${Math.floor(first / perProvider)}`
      const version = `1.${Math.floor((first % perProvider) / GENERATED_PACKAGE_PLATFORMS.length)}.0`
      const platforms = GENERATED_PACKAGE_PLATFORMS.slice(0, packages - first)
      last = { provider: address, version, platform: platforms.at(-1) ?? '' }
      yield { address, version, platforms }
    }
  }
  const all = versions()
  const work = async () => {
    for (const each of all) await fillVersion(dataDir, each)
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
  if (last === undefined) throw new Error('no packages were asked for')
  return last
}

interface FilledVersion {
  readonly address: string
  readonly version: string
  readonly platforms: readonly string[]
}

async function fillVersion(dataDir: string, { address, version, platforms }: FilledVersion): Promise<void> {
  const archives = platforms.map((platform) => {
    // A zip ends with the length of its comment, and the comment.
    const comment = Buffer.from(`${address} ${version} ${platform}\n`)
    const bytes = Buffer.concat([ZIP.subarray(0, -2), Buffer.of(comment.length, 0), comment])
    const filename = `terraform-provider-bench_${version}_${platform}.zip`
    return { platform, filename, bytes, digest: sha256Hex(bytes), archiveUrl: `https://releases.example/${filename}` }
  })
  const sumsText = Buffer.from(archives.map(({ digest, filename }) => `${digest}  ${filename}\n`).join(''))
  const sums = sha256Hex(sumsText)
  const key = ['providers', ...address.split('/'), 'versions', version]
  const authenticate = (digest: string) => ({ rule: 'unsigned-checksums', digest, sums })
  await writeBlob(dataDir, sums, sumsText)
  for (const { digest, bytes } of archives) await writeBlob(dataDir, digest, bytes)
  await writeRecord(dataDir, [...key, 'release'], {
    format: 1,
    address,
    version,
    spelling: version,
    generation: 1,
    firstSeenAt: DATE,
    recordedAt: DATE,
    files: archives.map(({ filename, digest }) => ({ filename, digest })),
    complete: true,
    platforms: Object.fromEntries(
      archives.map(({ platform, filename, digest, archiveUrl }) => {
        const documentUrl = `https://${HOST}/v1/providers/download/${platform}`
        const [os, arch] = platform.split('_')
        const links = { download_url: archiveUrl, shasums_url: 'https://releases.example/SHA256SUMS' }
        const document = { os, arch, filename, shasum: digest, ...links }
        const verification = { protocols: ['5.0'], statedHashes: [], authentication: authenticate(digest), document }
        return [platform, { filename, digest, archiveUrl, ...verification, documentUrl }]
      }),
    ),
  })
  await writeRecord(dataDir, [...key, 'pin'], { format: 1, generation: 1, pinnedAt: DATE })
  for (const { platform, filename, digest, bytes, archiveUrl } of archives) {
    await writeRecord(dataDir, [...key, 'archives', platform], {
      format: 1,
      address,
      version,
      platform,
      filename,
      digest,
      size: bytes.length,
      generation: 1,
      authentication: authenticate(digest),
      archiveUrl,
      cachedAt: DATE,
    })
  }
}

const createdDirectories = new Map<string, Promise<unknown>>()

async function writeBlob(dataDir: string, digest: string, bytes: Uint8Array): Promise<void> {
  await writeInto(join(dataDir, 'blobs/sha256', digest.slice(0, 2), digest), bytes)
}

async function writeRecord(dataDir: string, key: readonly string[], record: unknown): Promise<void> {
  await writeInto(join(dataDir, 'records', recordFilePath(key)), `${JSON.stringify(record, null, 2)}\n`)
}

async function writeInto(path: string, content: string | Uint8Array): Promise<void> {
  const directory = dirname(path)
  if (!createdDirectories.has(directory)) createdDirectories.set(directory, mkdir(directory, { recursive: true }))
  await createdDirectories.get(directory)
  await writeFile(path, content, { mode: 0o444 })
}

/** `node test/bench/fill-data-directory.ts DIRECTORY PACKAGES` */
if (import.meta.main) {
  const [dataDir = '', packages] = process.argv.slice(2)
  const { provider, version, platform } = await fillDataDirectory(dataDir, Number(packages))
  process.stdout.write(`${packages} packages in ${dataDir}; the last is ${provider} ${version} ${platform}\n`)
}
