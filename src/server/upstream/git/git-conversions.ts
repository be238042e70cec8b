import { createReadStream } from 'node:fs'
import { toStorageError } from '../../../base/files/storage-error.ts'
import { getOrCompute } from '../../../base/get-or-compute.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { invalidModuleError } from '../../../terraform/module-archive/invalid-module.ts'
import type {
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../../terraform/module-archive/module-tree.ts'
import type { LinkFreeModuleTree } from '../../../terraform/module-archive/tree-links.ts'
import type { FetchedRepository, GitBlobLocation } from './git-tree-fetch.ts'
import type { ConvertedFile } from './git-work-tree.ts'

/**
 * The files that a checkout on Linux may convert, by their paths in the module. A submodule has only its own
 * attributes, and a link has those of its target.
 * @throws the same errors as `GitWorkTree`
 */
export async function convertByAttributes(
  committed: LinkFreeModuleTree<GitBlobLocation>['files'],
  { limits, log }: { limits: ModuleSizeLimits; log: Log },
): Promise<ModuleFileTree['files']> {
  const converted = new Map<FetchedRepository, ReadonlyMap<string, ConvertedFile>>()
  let bytesLeft = limits.unpackedBytes
  for (const [repository, paths] of groupPathsByRepository(committed.values())) {
    const candidates = await listConvertiblePaths(repository, [...paths])
    if (candidates.length === 0) continue
    const written = await repository.workTree.convert(candidates, bytesLeft)
    if (written === undefined) throw checkoutTooLargeError(limits)
    const { files, warnings } = written
    if (warnings !== '')
      log.warn({ repository: redactUrl(repository.source.url), warnings }, 'git warned while it checked out a module')
    for (const { size } of files.values()) bytesLeft -= size
    converted.set(repository, files)
  }
  const entries = new Map<string, ModuleFileTreeEntry>()
  for (const [path, { executable, content }] of committed) {
    const found = converted.get(content.repository)?.get(content.path)
    if (found !== undefined) entries.set(path, { executable, size: found.size, read: () => readConverted(found) })
  }
  return entries
}

export function checkoutTooLargeError({ unpackedBytes }: ModuleSizeLimits): Error {
  return invalidModuleError(`its files have more than ${unpackedBytes} bytes in a checkout`)
}

function groupPathsByRepository(files: Iterable<{ content: GitBlobLocation }>): Map<FetchedRepository, Set<string>> {
  const groups = new Map<FetchedRepository, Set<string>>()
  for (const { content } of files) getOrCompute(groups, content.repository, () => new Set()).add(content.path)
  return groups
}

/** On Linux, `text`, `crlf` and `eol=lf` convert files only when they are committed. */
async function listConvertiblePaths(
  { hasAttributes, workTree }: FetchedRepository,
  paths: string[],
): Promise<string[]> {
  if (!hasAttributes) return []
  const attributes = await workTree.readAttributes(['eol', 'ident', 'working-tree-encoding'], paths)
  return paths.filter((path) => {
    const { eol, ident, 'working-tree-encoding': encoding } = attributes.get(path) ?? {}
    return eol === 'crlf' || ident === 'set' || encoding !== 'unspecified'
  })
}

async function* readConverted({ file }: ConvertedFile): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(file)
  } catch (error) {
    throw toStorageError('read', file, error)
  }
}
