import { mkdtemp, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import * as openpgp from 'openpgp'
import { describe, expect, test, vi } from 'vitest'
import { packTar } from '../../../../src/base/files/tar.ts'
import { createInternalRequestContext } from '../../../../src/server/mirror/request-context.ts'
import { SeedImporter } from '../../../../src/server/seed/importer.ts'
import { SEED_RECORD_KEY, SeedImportRecord } from '../../../../src/server/seed/record.ts'
import { packExportArchive, unpackExportArchive } from '../../../../src/server/store/disk/export-archive.ts'
import type { ExportEntry } from '../../../../src/server/store/export-entry.ts'
import type { GitCommandRunner } from '../../../../src/server/upstream/git/git-session.ts'
import { unpackGitBundle } from '../../../../src/server/upstream/repository/bundles.ts'
import type { ItemKind } from '../../../../src/terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { MIRRORED_PROGRAMS } from '../../../../src/terraform/protocol/programs.ts'
import { PackageHasher } from '../../../../src/terraform/verify/h1-worker.ts'
import * as safety from '../../../../src/terraform/verify/package-safety.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { createUncheckedSigner, generateBackdatedKey } from '../../../terraform/verify/signature-case.ts'
import { writeFileTree } from '../../in-house/in-house-fixture.ts'
import { ORIGIN_HOST } from '../../interleavings/origin.ts'
import type { InMemoryReplica } from '../../interleavings/replica.ts'
import { silentAudit } from '../../interleavings/steps.ts'
import {
  describeError,
  exportAll,
  getItemVersion,
  InMemoryMirrors,
  ITEM_ADDRESSES,
  importFile,
  install,
  PUBLISHER_KEY,
  type Publication,
} from '../../mirror/in-memory-mirrors.ts'
import { ManualClock, widgetV1ReleaseId } from '../../mirror/parts-fixture.ts'
import { SIGNING_KEY_CREATED_AT, sha256OfBytes } from '../../mirror/scripted-upstream.ts'

const FORGED = Buffer.from('# forged\n')
const GENUINE = Buffer.from('# honest\n')
const OTHER_ORIGIN = { origins: { 'other.example.test': {} } }
const IN_HOUSE_ORIGIN = { origins: { [ORIGIN_HOST]: { filesystem: './in-house' } } }
const PACKAGE_ID = { ...widgetV1ReleaseId, platform: parsePlatform('linux_amd64') }
const TRUSTED_KEYS = { trustedExportKeys: [PUBLISHER_KEY.asciiArmor] }
const SMALL_LIMIT = { archives: { maxArchiveSize: '5B' } }

/** A sealed mirror, and a way to give it an export. `deliver` returns the problems, or an empty text. */
interface Receiver {
  readonly replica: InMemoryReplica
  deliver(file: Buffer, signature?: Buffer): Promise<string>
}

async function startImporting(mirrors: InMemoryMirrors, settings: object = {}): Promise<Receiver> {
  const replica = await mirrors.start({ mode: 'sealed', ...settings })
  return { replica, deliver: (file, signature) => importFile(replica, file, { signature }) }
}

async function startSeeded(mirrors: InMemoryMirrors, settings: object = {}): Promise<Receiver> {
  const seed = await mkdtemp(join(process.cwd(), 'seed-'))
  const replica = await mirrors.start({ mode: 'sealed', seed, ...settings })
  const { mirror, operations, disk } = replica
  const parts = { ...mirror, records: disk.records, imports: operations.import, clientView: () => undefined }
  const importer = new SeedImporter(seed, parts)
  return {
    replica,
    async deliver(file, signature) {
      const path = join(seed, `${(await readdir(seed)).length}.tar`)
      await writeFile(path, file)
      if (signature !== undefined) await writeFile(`${path}.sig`, signature)
      // Only the first import throws, but the record always has the problems.
      await importer.import().catch(describeError)
      return SeedImportRecord.parse(await disk.records.get(SEED_RECORD_KEY)).problems.join('\n')
    },
  }
}

function startSeededInPlace(mirrors: InMemoryMirrors, settings: object = {}): Promise<Receiver> {
  return startSeeded(mirrors, { seedInPlace: true, ...settings })
}

const exportFiles = new Map<string, Buffer>()

/** Creates each export only once. */
async function getExport(kind: ItemKind, content: string, publication: Publication = {}): Promise<Buffer> {
  const key = JSON.stringify([kind, content, publication])
  const file = exportFiles.get(key) ?? (await new InMemoryMirrors().exportRelease(kind, content, publication))
  exportFiles.set(key, file)
  return file
}

/** Changes an export. With `renames`, a changed blob gets its new digest, in its name and in all records. */
async function alterBlobs(file: Buffer, change: (bytes: Buffer) => Buffer, { renames = false } = {}): Promise<Buffer> {
  const entries: ExportEntry[] = []
  const digests = new Map<string, string>()
  for await (const entry of unpackExportArchive(Readable.from([file]))) {
    if (entry.kind === 'record') entries.push(entry)
    else {
      const bytes = change(await buffer(Readable.from(entry.bytes)))
      const digest = renames ? sha256OfBytes(bytes) : entry.digest
      digests.set(entry.digest, digest)
      entries.push({ kind: 'blob', digest, size: bytes.length, bytes: [bytes] })
    }
  }
  const tar = await buffer(packExportArchive(Readable.from(entries)))
  const text = tar.toString('latin1').replaceAll(/(?<=")[0-9a-f]{64}(?=")/g, (digest) => digests.get(digest) ?? digest)
  return Buffer.from(text, 'latin1')
}

/** Changes each record of an export. */
async function alterRecords(file: Buffer, change: (json: string) => string): Promise<Buffer> {
  const entries: ExportEntry[] = []
  for await (const entry of unpackExportArchive(Readable.from([file]))) {
    if (entry.kind === 'record')
      entries.push({ ...entry, document: JSON.parse(change(JSON.stringify(entry.document))) })
    else entries.push({ ...entry, bytes: await Array.fromAsync(entry.bytes) })
  }
  return await buffer(packExportArchive(Readable.from(entries)))
}

/** Replaces the last occurrence of a text with one of the same length. */
function replaceLast(bytes: Buffer, text: Buffer | string, replacement: Buffer | string): Buffer {
  const start = bytes.lastIndexOf(text)
  return start < 0 ? bytes : Buffer.from(bytes).fill(replacement, start, start + text.length)
}

const forgeZip = (bytes: Buffer) => replaceLast(bytes, GENUINE, FORGED)
const forgeChecksums = (bytes: Buffer) => replaceLast(bytes, sha256OfBytes(GENUINE), sha256OfBytes(FORGED))
const forgeModule = (bytes: Buffer) => gzipSync(forgeZip(gunzipSync(bytes)))

/** The archive and its own record agree with each other, but not with the signed release. */
async function forgeZipAndItsRecord(file: Buffer): Promise<Buffer> {
  const entries: ExportEntry[] = []
  for await (const entry of unpackExportArchive(Readable.from([file]))) {
    if (entry.kind === 'record' && entry.key.includes('archives')) {
      const digest = sha256OfBytes(FORGED)
      entries.push({ ...entry, document: { ...Object(entry.document), digest } })
      entries.push({ kind: 'blob', digest, size: FORGED.length, bytes: [FORGED] })
      break
    }
    entries.push(entry.kind === 'record' ? entry : { ...entry, bytes: await Array.fromAsync(entry.bytes) })
  }
  return await buffer(packExportArchive(Readable.from(entries)))
}

function reportUnsafeZips(): void {
  vi.mocked(safety.findZipSafetyProblem).mockResolvedValue('an entry leaves the directory')
}

function unpublish(mirrors: InMemoryMirrors, kind: ItemKind): void {
  const item = `${ITEM_ADDRESSES[kind]} 1.0.0`
  mirrors.tombstones.set(item, { item, unpublishedAt: 0, digests: [] })
}

/** What makes a mirror reject an export that another mirror accepts. */
interface Case {
  readonly name: string
  readonly kinds: readonly ItemKind[]
  readonly isSigned?: boolean
  readonly alter?: (file: Buffer) => Promise<Buffer> | Buffer
  readonly settings?: object
  readonly before?: (mirrors: InMemoryMirrors, receiver: Receiver, kind: ItemKind) => Promise<void> | void
  /** A seed in place reads an archive, and finds this problem, only when a client first requests it. */
  readonly isInArchive?: boolean
  readonly rejection: RegExp
}

const CASES: Case[] = [
  {
    name: 'whose archive was replaced',
    kinds: ['provider'],
    alter: forgeZip,
    isInArchive: true,
    rejection: /is damaged/,
  },
  {
    name: 'whose archive was replaced together with its record',
    kinds: ['provider'],
    alter: forgeZipAndItsRecord,
    rejection: /is damaged in this export/,
  },
  {
    name: 'whose archive was replaced together with its checksums',
    kinds: ['provider'],
    alter: (file) => alterBlobs(file, (bytes) => forgeChecksums(forgeZip(bytes)), { renames: true }),
    rejection: /signature/,
  },
  {
    name: 'whose checksums file is damaged',
    kinds: ['provider'],
    isSigned: false,
    alter: (file) => alterBlobs(file, (bytes) => replaceLast(bytes, 'widget_', 'gadget_')),
    rejection: /verification file \w+ is damaged/,
  },
  {
    name: 'that follows the release of another version',
    kinds: ['provider'],
    alter: (file) => replaceLast(file, '"version": "1.0.0"', '"version": "2.0.0"'),
    rejection: /do not precede it/,
  },
  {
    name: 'whose record names another archive',
    kinds: ['provider'],
    alter: forgeRecordedDigest,
    rejection: /does not follow its record/,
  },
  {
    name: 'whose files were replaced',
    kinds: ['module'],
    alter: (file) => alterBlobs(file, forgeModule, { renames: true }),
    isInArchive: true,
    rejection: /is damaged in this export/,
  },
  {
    name: 'that is unsigned and not safe to unpack',
    kinds: ['provider'],
    isSigned: false,
    before: reportUnsafeZips,
    isInArchive: true,
    rejection: /not safe to unpack/,
  },
  {
    name: 'that is unsigned, if signatures are required',
    kinds: ['provider'],
    isSigned: false,
    settings: { origins: { [ORIGIN_HOST]: {} } },
    rejection: /lists no signing key/,
  },
  {
    name: 'that is unsigned, after a signed version',
    kinds: ['provider'],
    isSigned: false,
    async before(_, { deliver }) {
      expect(await deliver(await getExport('provider', 'signed', { version: '2.0.0' }))).toBe('')
    },
    rejection: /lists no signing key/,
  },
  {
    name: 'that is unsigned, after a cached version has gained a signature',
    kinds: ['provider'],
    isSigned: false,
    async before(_, { deliver }) {
      for (const isSigned of [false, true])
        expect(await deliver(await getExport('provider', 'signed', { version: '2.0.0', isSigned }))).toBe('')
    },
    rejection: /lists no signing key/,
  },
  { name: 'above maxArchiveSize', kinds: ['provider'], settings: SMALL_LIMIT, rejection: /larger than the limit/ },
  { name: 'of an unlisted origin', kinds: ['provider', 'module'], settings: OTHER_ORIGIN, rejection: /does not serve/ },
  {
    name: 'that was unpublished',
    kinds: ['provider', 'module'],
    settings: IN_HOUSE_ORIGIN,
    before: (mirrors, _, kind) => unpublish(mirrors, kind),
    rejection: /was unpublished/,
  },
  {
    name: 'that differs from its first copy',
    kinds: ['provider', 'module'],
    before: (_, receiver, kind) => addFirstCopy(receiver, kind),
    rejection: /To accept the change, purge/,
  },
  {
    name: 'that differs from a purged first copy',
    kinds: ['provider', 'module'],
    async before(_, receiver, kind) {
      await addFirstCopy(receiver, kind)
      await receiver.replica.operations.purge.purge(getItemVersion(kind), { forget: false, audit: silentAudit })
    },
    rejection: /To accept the change, purge/,
  },
]

function forgeRecordedDigest(file: Buffer): Buffer {
  return replaceLast(file, `\n  "digest": "${sha256OfBytes(GENUINE)}`, `\n  "digest": "${sha256OfBytes(FORGED)}`)
}

async function addFirstCopy({ deliver }: Receiver, kind: ItemKind): Promise<void> {
  expect(await deliver(await getExport(kind, 'first'))).toBe('')
}

// A seed that is copied passes the same checks as an import.
describe.each([
  ['an import', startImporting],
  ['a seed in place', startSeededInPlace],
])('%s', (_route, start) => {
  test.each([
    ['a signed provider', 'provider', true],
    ['an unsigned provider', 'provider', false],
    ['a module', 'module', true],
  ] as const)('supplies %s from the export that the other cases start with', async (_name, kind, isSigned) => {
    const file = await getExport(kind, 'honest', { isSigned })
    const { replica, deliver } = await start(new InMemoryMirrors())
    expect([await deliver(file), await install(replica, kind)]).toEqual(['', 'honest'])
  })

  test.each(CASES.flatMap((each) => each.kinds.map((kind) => [kind, each.name, each] as const)))(
    'does not supply a %s %s',
    async (kind, _name, { isSigned = true, alter, settings, before, isInArchive, rejection }) => {
      const genuine = await getExport(kind, 'honest', { isSigned })
      const file = alter === undefined ? genuine : await alter(genuine)
      const mirrors = new InMemoryMirrors()
      const receiver = await start(mirrors, settings)
      await before?.(mirrors, receiver, kind)
      const problems = await receiver.deliver(file)
      const installed = await install(receiver.replica, kind)
      expect(isInArchive && start === startSeededInPlace ? installed : problems).toMatch(rejection)
      expect(['honest', 'forged']).not.toContain(installed)
    },
  )
})

describe.each([
  ['an import', startImporting],
  ['a seed', startSeeded],
  ['a seed in place', startSeededInPlace],
])('with trustedExportKeys, %s', (_route, start) => {
  test('supplies an export that a trusted key has signed', async () => {
    const file = await getExport('module', 'honest')
    const { replica, deliver } = await start(new InMemoryMirrors(), TRUSTED_KEYS)
    expect([await deliver(file, await PUBLISHER_KEY.sign(file)), await install(replica, 'module')]).toEqual([
      '',
      'honest',
    ])
  })

  test.each<[string, (file: Buffer) => Promise<[Buffer, Buffer?]>, RegExp]>([
    ['has no signature', async (file) => [file], /no signature came/],
    [
      'was changed after it was signed',
      async (file) => [await alterBlobs(file, forgeModule, { renames: true }), await PUBLISHER_KEY.sign(file)],
      /signature does not match/,
    ],
    [
      'was signed with another key',
      async (file) => [file, await (await createOriginSigningKey()).sign(file)],
      /is not in trustedExportKeys/,
    ],
    [
      'was cut off before it was signed',
      async (file) => {
        const cut = file.subarray(0, file.lastIndexOf('format\0'))
        return [cut, await PUBLISHER_KEY.sign(cut)]
      },
      /not a complete export/,
    ],
  ])('supplies nothing from an export that %s', async (_name, prepare, rejection) => {
    const file = await getExport('module', 'honest')
    const receiver = await start(new InMemoryMirrors(), TRUSTED_KEYS)
    expect(await receiver.deliver(...(await prepare(file)))).toMatch(rejection)
    expect(['honest', 'forged']).not.toContain(await install(receiver.replica, 'module'))
  })
})

test.each([
  ['is weak', () => createOriginSigningKey({ algorithm: 'rsa1024', createdAt: SIGNING_KEY_CREATED_AT }), /2048 bits/],
  [
    'was made in text mode',
    async () => createUncheckedSigner(await generateBackdatedKey(), { type: openpgp.enums.signature.text }),
    /not a binary signature/,
  ],
])('an import supplies nothing if the signature of a trusted key %s', async (_name, createKey, rejection) => {
  const [file, key] = [await getExport('module', 'honest'), await createKey()]
  const { replica, deliver } = await startImporting(new InMemoryMirrors(), { trustedExportKeys: [key.asciiArmor] })
  expect(await deliver(file, await key.sign(file))).toMatch(rejection)
  expect(await install(replica, 'module')).toMatch(/^NOT_CACHED/)
})

test("a program is verified with the importing mirror's keys, not with the keys in the export", async () => {
  const mirrors = new InMemoryMirrors()
  await mirrors.providers.publish('1.0.0', { name: 'terraform', key: PUBLISHER_KEY })
  await writeFile('vendor.asc', PUBLISHER_KEY.asciiArmor)
  const trusting = { programs: { terraform: { keys: 'vendor.asc' } } }
  const online = await mirrors.start(trusting)
  const id = { ...PACKAGE_ID, address: MIRRORED_PROGRAMS.terraform.address }
  await online.mirror.providers.getArchive(online.mirror.view, id, { context: createInternalRequestContext() })
  const file = await exportAll(online)
  expect(await (await startImporting(mirrors, trusting)).deliver(file)).toBe('')
  expect(await (await startImporting(mirrors, { programs: {} })).deliver(file)).toMatch(/^SIGNATURE_INVALID/)
})

test('an unsigned hash in an export does not reach clients', async () => {
  const forgedHash = `h1:${Buffer.from(sha256OfBytes(FORGED), 'hex').toString('base64')}`
  const packages = JSON.stringify({ linux_amd64: { hashes: [`zh:${sha256OfBytes(GENUINE)}`, forgedHash] } })
  const file = await alterRecords(await getExport('provider', 'honest'), (json) =>
    json.replace('"document":{', `"document":{"packages":${packages},`),
  )
  expect(String(file)).toContain(forgedHash)
  const { replica, deliver } = await startImporting(new InMemoryMirrors())
  // Once the mirror has computed its own hash, that replaces all others.
  vi.mocked(PackageHasher.prototype.hash).mockRejectedValue(new Error('the hash is not available'))
  expect(await deliver(file)).toBe('')
  const { providers, view } = replica.mirror
  const { value } = await providers.listPackages(view, PACKAGE_ID, createInternalRequestContext())
  expect(JSON.stringify(value)).toContain(sha256OfBytes(GENUINE))
  expect(JSON.stringify(value)).not.toContain(forgedHash)
})

describe('the release date in an export', () => {
  // Without a date, the provider is as old as its signature, which is a month.
  const LONG_AGO = Date.UTC(2020)
  const YESTERDAY = new ManualClock().now() - 86_400_000

  test.each<[string, [content: string, releasedAt?: number][], boolean]>([
    ['counts for minimumAge, also after an export without a date', [['honest'], ['honest', LONG_AGO]], true],
    [
      'does not replace a known date',
      [
        ['honest', YESTERDAY],
        ['honest', LONG_AGO],
      ],
      false,
    ],
    ['does not count if its item is rejected', [['honest'], ['other', LONG_AGO]], false],
    ['does not count if it is not a valid time', [['honest', -1]], false],
  ])('%s', async (_name, exports, isOldEnough) => {
    const files = []
    for (const [content, releasedAt] of exports) {
      const addDate = (json: string) => JSON.stringify({ ...JSON.parse(json), releasedAt })
      const file = await getExport('provider', content)
      files.push(releasedAt === undefined ? file : await alterRecords(file, addDate))
    }
    const { replica, deliver } = await startImporting(new InMemoryMirrors(), { policy: { minimumAge: '60d' } })
    for (const file of files) await deliver(file)
    const { mirror } = replica
    const withPolicy = { ...replica, mirror: { ...mirror, view: mirror.access.views.get(undefined) ?? mirror.view } }
    expect(await install(replica, 'provider')).toBe('honest')
    expect((await install(withPolicy, 'provider')) === 'honest').toBe(isOldEnough)
  })
})

describe('a git bundle', () => {
  const GIT = { git: { [ORIGIN_HOST]: { include: ['acme/*'] } } }

  // The bundle is not valid, so git rejects it if nothing else has.
  test.each([
    ['reaches git if its repository is included', GIT, /^MODULE_INVALID/],
    [
      'is rejected if its repository is not included',
      { git: { [ORIGIN_HOST]: { include: ['other/*'] } } },
      /^ORIGIN_NOT_ALLOWED/,
    ],
    ['is rejected if it is above maxArchiveSize', { ...GIT, ...SMALL_LIMIT }, /^UPSTREAM_TOO_LARGE/],
  ])('%s', async (_name, settings, rejection) => {
    const digest = sha256OfBytes(GENUINE)
    const document = { format: 1, address: `git::https://${ORIGIN_HOST}/acme/net.git`, digest }
    const entries: ExportEntry[] = [
      { kind: 'record', key: ['git-bundles', ORIGIN_HOST, 'acme', 'net'], document },
      { kind: 'blob', digest, size: GENUINE.length, bytes: [GENUINE] },
    ]
    const { deliver } = await startImporting(new InMemoryMirrors(), settings)
    expect(await deliver(await buffer(packExportArchive(Readable.from(entries))))).toMatch(rejection)
  })
})

test('git does not read a bundle from an export or a bucket unless it has the recorded digest', async () => {
  const git = stubOf<GitCommandRunner>({
    directory: process.cwd(),
    run: () => Promise.reject(new Error('git has run')),
  })
  const unpack = (bytes: Buffer) =>
    unpackGitBundle(git, { digest: sha256OfBytes(GENUINE), size: bytes.length, receive: (save) => save([bytes]) })
  await expect(unpack(GENUINE)).rejects.toThrow('git has run')
  await expect(unpack(FORGED)).rejects.toMatchObject({ code: 'CHECKSUM_MISMATCH' })
})

interface DirectoryCase {
  readonly name: string
  readonly lock?: Parameters<typeof formatLockFile>[0]
  readonly settings?: object
  readonly before?: (mirrors: InMemoryMirrors) => Promise<void> | void
  readonly rejection: RegExp
}

function formatLockFile({ address = ITEM_ADDRESSES.provider, version = '1.0.0', zip = GENUINE } = {}): Buffer {
  return Buffer.from(`provider "${address}" {\n  version = "${version}"\n  hashes = ["zh:${sha256OfBytes(zip)}"]\n}\n`)
}

async function importDirectory(replica: InMemoryReplica, lockFile: Buffer): Promise<string> {
  const zipName = `${ITEM_ADDRESSES.provider}/terraform-provider-widget_1.0.0_linux_amd64.zip`
  const files = Object.entries({ '.terraform.lock.hcl': lockFile, [zipName]: GENUINE })
  const entries = files.map(([name, bytes]) => ({ name, size: bytes.length, mode: 0o644, content: [bytes] }))
  return await importFile(replica, await buffer(packTar(entries)), { layout: 'mirror' })
}

test('a mirror directory supplies a provider that matches its lock file', async () => {
  const replica = await new InMemoryMirrors().start({ mode: 'sealed' })
  expect([await importDirectory(replica, formatLockFile()), await install(replica, 'provider')]).toEqual(['', 'honest'])
})

test.each<DirectoryCase>([
  { name: 'the lock file has another hash', lock: { zip: FORGED }, rejection: /^CHECKSUM_MISMATCH/ },
  { name: 'the lock file is for another version', lock: { version: '2.0.0' }, rejection: /^CHECKSUM_MISSING/ },
  {
    name: 'the lock file is for another provider',
    lock: { address: `${ORIGIN_HOST}/acme/gadget` },
    rejection: /^CHECKSUM_MISSING/,
  },
  {
    name: 'the origin publishes another checksum than the lock file',
    settings: { mode: 'online' },
    before: (mirrors) => mirrors.release('other'),
    rejection: /is not the published archive/,
  },
  {
    name: "the origin's release is rejected, whatever the lock file says",
    settings: { mode: 'online', origins: { [ORIGIN_HOST]: {} } },
    before: (mirrors) => mirrors.release('honest', { isSigned: false }),
    rejection: /^SIGNATURE_REQUIRED/,
  },
  { name: 'it is not safe to unpack', before: reportUnsafeZips, rejection: /^ARCHIVE_UNSAFE/ },
  { name: 'it is above maxArchiveSize', settings: SMALL_LIMIT, rejection: /^UPSTREAM_TOO_LARGE/ },
  { name: 'its origin is not listed', settings: OTHER_ORIGIN, rejection: /^ORIGIN_NOT_ALLOWED/ },
  {
    name: 'it was unpublished',
    settings: IN_HOUSE_ORIGIN,
    before: (mirrors) => unpublish(mirrors, 'provider'),
    rejection: /^VERSION_EXISTS/,
  },
  {
    name: 'trustedExportKeys is set',
    settings: TRUSTED_KEYS,
    rejection: /^EXPORT_UNVERIFIED/,
  },
])('a mirror directory does not supply a provider if $name', async ({ lock, settings, before, rejection }) => {
  const mirrors = new InMemoryMirrors()
  const replica = await mirrors.start({ mode: 'sealed', ...settings })
  await before?.(mirrors)
  expect(await importDirectory(replica, formatLockFile(lock))).toMatch(rejection)
  expect(await install(replica, 'provider')).not.toBe('honest')
})

describe("the mirror's own signature for an imported provider without SHA256SUMS", () => {
  async function isSignedByMirror({ mirror }: InMemoryReplica): Promise<boolean> {
    const { value } = await mirror.providers.getDownload(mirror.view, PACKAGE_ID, createInternalRequestContext())
    return value.isSignedByMirror
  }

  test('covers a match with a lock file, but only while unsigned providers are accepted', async () => {
    const mirrors = new InMemoryMirrors()
    // Creating the mirror's own key would take long.
    await writeFileTree('data/state', { 'signing-key.asc': (await generateBackdatedKey()).privateKey.armor() })
    const exporting = await mirrors.start({ mode: 'sealed' })
    expect(await importDirectory(exporting, formatLockFile())).toBe('')
    const { replica, deliver } = await startImporting(mirrors)
    expect([await deliver(await exportAll(exporting)), await isSignedByMirror(replica)]).toEqual(['', true])
    await replica.stop()
    const strict = await mirrors.start({ mode: 'sealed', origins: { [ORIGIN_HOST]: {} } }, replica.disk)
    expect(await isSignedByMirror(strict)).toBe(false)
  })

  test('does not cover a checksum that only the origin has stated', async () => {
    const mirrors = new InMemoryMirrors()
    await mirrors.providers.publish('1.0.0', { sums: false })
    const online = await mirrors.start()
    await install(online, 'provider')
    const { replica, deliver } = await startImporting(mirrors)
    expect([await deliver(await exportAll(online)), await isSignedByMirror(replica)]).toEqual(['', false])
  })
})
