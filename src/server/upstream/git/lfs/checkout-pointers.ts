import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import type { LinkFreeModuleTree } from '../../../../terraform/module-archive/tree-links.ts'
import { MAX_LFS_POINTER_BYTES, parseLfsObject } from '../../../../terraform/protocol/git-lfs.ts'
import type { GitModuleSource } from '../../../../terraform/protocol/module-source.ts'
import type { FetchedRepository, GitBlobLocation } from '../git-tree-fetch.ts'

/** Larger attribute files are not searched for the filter's name, and count as having it. */
const MAX_SEARCHED_BYTES = 1_000_000

/** A pointer that Git LFS would replace in a client's checkout. */
export interface CheckoutPointer {
  /** In the module. */
  readonly path: string
  readonly object: NonNullable<ReturnType<typeof parseLfsObject>>
  /** Pointers of one repository share this object. */
  readonly server: {
    readonly source: GitModuleSource
    /** From the repository's `.lfsconfig`. */
    readonly url: string | undefined
    /** True if that file cannot be parsed. Git LFS then downloads nothing. */
    readonly hasInvalidSettings: boolean
  }
}

interface CommittedFile {
  readonly path: string
  readonly size: number
  readonly content: GitBlobLocation
}

/**
 * Finds the pointers whose `filter` attribute is `lfs`, and that `.lfsconfig` does not exclude. Each submodule has its
 * own attributes and settings, and a link counts as its target.
 * @throws the same errors as `GitWorkTree`
 */
export async function findCheckoutPointers(
  committed: LinkFreeModuleTree<GitBlobLocation>['files'],
): Promise<CheckoutPointer[]> {
  const files = Array.from(committed, ([path, { size, content }]) => ({ path, size, content }))
  const found: CheckoutPointer[][] = []
  for (const [repository, own] of Map.groupBy(files, ({ content }) => content.repository)) {
    // Clients do not check out an optional submodule, so its objects may well be out of reach.
    if (!repository.isOptional && (await mentionsLfsFilter(own))) found.push(await findInRepository(repository, own))
  }
  return found.flat()
}

/** Spares most repositories the reading of all their small files. */
async function mentionsLfsFilter(files: readonly CommittedFile[]): Promise<boolean> {
  for (const file of files) {
    if (posix.basename(file.content.path) !== '.gitattributes') continue
    if (file.size > MAX_SEARCHED_BYTES || (await readText(file)).includes('filter=lfs')) return true
  }
  return false
}

async function findInRepository(
  { source, commit, objects, workTree }: FetchedRepository,
  files: readonly CommittedFile[],
): Promise<CheckoutPointer[]> {
  const small = files.filter(({ size }) => size < MAX_LFS_POINTER_BYTES)
  const attributes = await workTree.readAttributes(
    ['filter'],
    small.map(({ content }) => content.path),
  )
  const filtered = small.filter(({ content }) => attributes.get(content.path)?.filter === 'lfs')
  if (filtered.length === 0) return []

  const settings = await objects.readSettings(commit, '.lfsconfig')
  const url = settings?.get('lfs.url') || settings?.get('remote.origin.lfsurl') || undefined
  // A link does not count, because Git LFS ignores one whose target is not checked out yet.
  const hasInvalidSettings = settings === undefined && files.some(({ content }) => content.path === '.lfsconfig')
  const server = { source, url, hasInvalidSettings }
  const listMatches = async (setting: string): Promise<ReadonlySet<string> | undefined> => {
    const patterns = parsePatterns(settings?.get(setting))
    return patterns.length === 0 ? undefined : await workTree.listMatches(patterns)
  }
  const included = await listMatches('lfs.fetchinclude')
  const excluded = await listMatches('lfs.fetchexclude')

  const pointers: CheckoutPointer[] = []
  for (const file of filtered) {
    const isLeftOut = included?.has(file.content.path) === false || excluded?.has(file.content.path)
    const object = isLeftOut ? undefined : parseLfsObject(await readText(file))
    if (object !== undefined) pointers.push({ path: file.path, object, server })
  }
  return pointers
}

/** Git LFS ignores a final slash, and has neither negations nor comments. */
function parsePatterns(list = ''): string[] {
  const patterns = list.split(',').map((pattern) => pattern.trim().replace(/[/\\]$/, ''))
  return patterns.filter((pattern) => pattern !== '').map((pattern) => pattern.replace(/^[!#]/, '\\$&'))
}

function readText({ size, content }: CommittedFile): Promise<string> {
  return text(content.repository.objects.read(content.id, size))
}
