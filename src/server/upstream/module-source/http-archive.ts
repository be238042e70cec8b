import { createHash, type Hash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { basename } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { ModuleFileTree, ModuleSizeLimits } from '../../../terraform/module-archive/module-tree.ts'
import { writeAllBytes } from '../../../terraform/module-archive/spool.ts'
import {
  findModuleDigestInChecksumFile,
  type ModuleArchiveChecksum,
} from '../../../terraform/protocol/module-checksum.ts'
import type { HttpArchiveSource } from '../../../terraform/protocol/module-source.ts'
import { invalidUpstreamResponseError, toUpstreamErrorFields } from '../http/upstream-errors.ts'
import type { OriginClient } from '../http-client.ts'
import type { UpstreamRequestContext } from '../provider-upstream.ts'
import type { TempWorkspaceFactory } from '../workspace.ts'
import { type ModuleUnpackParts, type ReceivedModuleArchive, unpackModuleTree } from './unpacked-tree.ts'

export interface HttpModuleArchiveParts extends Pick<ModuleUnpackParts, 'isFromMirror'> {
  readonly client: OriginClient
  readonly workspaces: TempWorkspaceFactory
  readonly limits: ModuleSizeLimits
}

const MAX_CHECKSUM_FILE_BYTES = 1_000_000
const CUT_OFF =
  'the tar has no end marker, so it may be cut off. Try again. If it is whole, its server must add the marker, ' +
  'or send a Content-Length without a Content-Encoding, or its registry must add checksum= to the location'

/**
 * Downloads and unpacks the archive of a module. If the source states a checksum, the archive must have it. The caller
 * disposes of the tree.
 * @throws MirrorError `UPSTREAM_*`, `CHECKSUM_MISMATCH`, `MODULE_INVALID`, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function fetchUpstreamHttpModuleArchive(
  source: HttpArchiveSource,
  { client, workspaces, limits, isFromMirror }: HttpModuleArchiveParts,
  request: UpstreamRequestContext & { readonly trusted: boolean },
): Promise<ModuleFileTree> {
  const stripTopDirectory = source.subfolder.split('/', 1)[0] === '*'
  return await unpackModuleTree(
    (path) => download(source, path, { client, maxBytes: limits.downloadBytes, request }),
    { workspaces, limits, declaredFormat: source.format, stripTopDirectory, isFromMirror },
    request.signal,
  )
}

async function download(
  source: HttpArchiveSource,
  path: string,
  {
    client,
    maxBytes,
    request,
  }: { client: OriginClient; maxBytes: number; request: UpstreamRequestContext & { trusted: boolean } },
): Promise<ReceivedModuleArchive> {
  const expected = await findExpectedDigest(source, client, request)
  await using file = await open(path, 'wx', 0o600)
  const archive = await client.openArchive({ url: source.url, maxBytes, login: source.login, ...request })
  let position = 0
  let hashes = startHashes(expected)
  for await (const chunk of archive) {
    if (chunk.kind === 'restart') {
      await file.truncate(0)
      position = 0
      hashes = startHashes(expected)
      continue
    }
    await writeAllBytes(file, chunk.bytes, position)
    position += chunk.bytes.length
    for (const hash of hashes) hash.update(chunk.bytes)
  }
  const [sha256, actual = sha256] = hashes.map((hash) => hash.digest('hex'))
  if (expected !== undefined && actual !== expected.hex) throw checksumMismatchError(source.url, expected, actual ?? '')
  // The end of a chunked or encoded body proves nothing, because a proxy completes both for whatever it has received.
  const isWhole = expected !== undefined || archive.size !== undefined
  return {
    revision: { kind: 'archive', digest: sha256 ?? '' },
    cutOffError: isWhole ? undefined : () => invalidUpstreamResponseError(source.url, CUT_OFF),
  }
}

/** The digest that the archive must have according to its source; undefined if the source states none. */
async function findExpectedDigest(
  { url: archive, checksum, login }: HttpArchiveSource,
  client: OriginClient,
  { signal, hops }: UpstreamRequestContext,
): Promise<ModuleArchiveChecksum | undefined> {
  if (checksum === undefined || 'hex' in checksum) return checksum
  const { listedIn } = checksum
  const { status, body, note } = await client.fetchMetadata({
    url: listedIn,
    signal,
    hops,
    accept: '*/*',
    maxBytes: MAX_CHECKSUM_FILE_BYTES,
    login: listedIn.origin === archive.origin ? login : undefined,
  })
  if (status !== 200) {
    const fields = toUpstreamErrorFields(listedIn)
    const message = `the checksum file of a module returned status ${status} from ${fields.upstreamUrl}${note ?? ''}`
    throw new MirrorError('UPSTREAM_STATUS', message, { ...fields, upstreamStatus: status })
  }
  const digest = findModuleDigestInChecksumFile(body.toString('utf8'), { listedIn, archive })
  if (digest === undefined)
    throw invalidUpstreamResponseError(listedIn, `it has no checksum of ${basename(archive.pathname)}${note ?? ''}`)
  return digest
}

function startHashes(expected: ModuleArchiveChecksum | undefined): Hash[] {
  const algorithms = new Set(['sha256', expected?.algorithm ?? 'sha256'])
  return [...algorithms].map((algorithm) => createHash(algorithm))
}

function checksumMismatchError(
  url: URL,
  { algorithm, hex: expected }: ModuleArchiveChecksum,
  actual: string,
): MirrorError {
  const upstreamUrl = redactUrl(url)
  const message = `the archive at ${upstreamUrl} has ${algorithm} ${actual}, but its registry states ${expected}`
  return new MirrorError('CHECKSUM_MISMATCH', message, {
    filename: basename(url.pathname),
    expected,
    actual,
    upstreamUrl,
  })
}
