import { hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { MirrorError } from '../../../base/errors.ts'
import { computeStreamSha256 } from '../../../terraform/protocol/package-hash.ts'
import { GitFailed } from '../git/git-command.ts'
import { GIT_DISK_FULL_PATTERN, summarizeGitStderr } from '../git/git-failure.ts'
import { detectGitObjectFormat } from '../git/git-refs.ts'
import type { GitCommandRunner } from '../git/git-session.ts'
import type {
  GitBundleInfo,
  GitBundleRefs,
  IncomingGitBundle,
  PinnedRefsForExport,
  TemporaryGitBundle,
} from '../git-repository-store.ts'
import type { TempWorkspace } from '../workspace.ts'
import type { GitRemoteWithRefs } from './bare-repository-update.ts'
import { borrowObjects, formatRefUpdates, readBranchesAndTags, readDefaultBranch, runGitShowRef } from './local-git.ts'
import { computePinnedExportRefs } from './pinned-refs.ts'
import { GIT_BUNDLE_REF_ARGS, mapRefsToObjectIds, parseBranchesAndTags, parseRefsOfCommitsFetchedById } from './refs.ts'
import { readRefsFetchTime } from './refs-date.ts'
import { planTagsForUnreachableCommits } from './retention-tags.ts'

const FILE = 'repository.bundle'

export interface UnpackedBundle extends Omit<GitRemoteWithRefs, 'pinned'> {
  /** Its commits that are on no branch or tag, by their refs. */
  readonly fetchedById: ReadonlyMap<string, string>
}

type PinnedRefsAndCommits = PinnedRefsForExport & { readonly commits: readonly string[] }

/**
 * Chooses the refs for the bundle of a copy, so that its clones have all `commits` that the copy has. `bundled` has
 * the object of each ref. Undefined if the copy has no refs.
 * @throws GitFailed
 */
export async function planGitBundle(
  git: GitCommandRunner,
  copy: string,
  { commits, ...pinned }: PinnedRefsAndCommits,
): Promise<(GitBundleRefs & { readonly bundled: [string, string][] }) | undefined> {
  const date = await readRefsFetchTime(copy)
  const listing = await runGitShowRef(git, copy)
  const { refs, ...dates } = computePinnedExportRefs(
    { ...parseBranchesAndTags(listing), head: await readDefaultBranch(git, copy) },
    date,
    pinned,
  )
  const objects = mapRefsToObjectIds(refs)
  if (objects.size === 0) return undefined
  const tags = await planTagsForUnreachableCommits(git, copy, { commits, tips: objects.values() })
  const bundled = [...objects, ...tags, ...parseRefsOfCommitsFetchedById(listing)]
  const peeled = Object.fromEntries([...bundled, ...mapRefsToObjectIds(refs, 'commit')])
  const HEAD = peeled[refs.head ?? '']
  const refsDigest = hash('sha256', [refs.head, ...bundled.map(String).sort()].join('\n'))
  return { bundled, refs: { ...peeled, ...(HEAD && { HEAD }) }, refsDigest, head: refs.head, ...dates }
}

/**
 * Writes the bundle that `planGitBundle` describes into the directory of `git`.
 * @throws GitFailed
 */
export async function createGitBundle(
  git: GitCommandRunner,
  copy: string,
  pinned: PinnedRefsAndCommits,
): Promise<Omit<TemporaryGitBundle, keyof AsyncDisposable> | undefined> {
  const plan = await planGitBundle(git, copy, pinned)
  if (plan === undefined) return undefined
  const { bundled, ...refs } = plan
  // This repository borrows the objects of the copy, so that no update can change its refs.
  const cwd = await initRepository(git, bundled[0]?.[1])
  await borrowObjects(cwd, copy)
  await writeFile(join(cwd, 'packed-refs'), bundled.map(([ref, id]) => `${id} ${ref}\n`).join(''))
  const file = join(git.directory, FILE)
  await git.run(['bundle', 'create', '--quiet', file, ...GIT_BUNDLE_REF_ARGS], { cwd })
  return {
    digest: await computeStreamSha256(createReadStream(file)),
    size: (await stat(file)).size,
    ...refs,
    read: () => createReadStream(file),
  }
}

/** Creates an empty repository in the directory of `git`, for objects with IDs like `sampleId`. */
async function initRepository(git: GitCommandRunner, sampleId: string | undefined): Promise<string> {
  const cwd = join(git.directory, 'unpacked')
  await git.run(['init', '--quiet', '--bare', '--template=', `--object-format=${detectGitObjectFormat(sampleId)}`, cwd])
  return cwd
}

/**
 * Unpacks a bundle into a repository in `git.directory`. The copy then fetches from that repository, because git (2.39,
 * for example) does not check the objects that it takes directly from a bundle.
 * @throws GitFailed, MirrorError `CHECKSUM_MISMATCH`, or the errors of reading the bundle
 */
export async function unpackGitBundle(git: GitCommandRunner, bundle: IncomingGitBundle): Promise<UnpackedBundle> {
  const { head } = bundle
  const file = join(git.directory, FILE)
  await bundle.receive((bytes) => writeFile(file, bytes))
  await assertGitBundleIntact(bundle, createReadStream(file))
  const heads = await git.run(['bundle', 'list-heads', file])
  const cwd = await initRepository(git, heads.split(' ', 1)[0])
  await git.run(['bundle', 'unbundle', file], { cwd })
  await rm(file)
  const input = formatRefUpdates(mapRefsToObjectIds(parseBranchesAndTags(heads)))
  await git.run(['update-ref', '-z', '--stdin'], { cwd, input })
  if (head !== undefined) await git.run(['symbolic-ref', '--', 'HEAD', head], { cwd })
  return {
    git,
    url: pathToFileURL(cwd),
    refs: { ...(await readBranchesAndTags(git, cwd)), head },
    lost: new Set(),
    fetchedById: parseRefsOfCommitsFetchedById(heads),
  }
}

/** @throws MirrorError `CHECKSUM_MISMATCH`, or the errors of `bytes` */
export async function assertGitBundleIntact(
  { digest: expected }: GitBundleInfo,
  bytes: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): Promise<void> {
  const actual = await computeStreamSha256(bytes)
  if (actual === expected) return
  const message = `its git bundle is damaged: the SHA-256 is ${actual} instead of ${expected}`
  throw new MirrorError('CHECKSUM_MISMATCH', message, { filename: FILE, expected, actual })
}

/** Turns errors of git and of the disk into `MirrorError`. */
export async function translateGitBundleErrors<T>(
  workspace: TempWorkspace,
  operation: 'import' | 'export',
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await workspace.run(work)
  } catch (error) {
    if (!(error instanceof GitFailed)) throw error
    const reason = summarizeGitStderr(error.stderr)
    const message = `cannot ${operation} the git bundle: ${reason}`
    if (GIT_DISK_FULL_PATTERN.test(error.stderr)) throw new MirrorError('STORAGE_FULL', message, { operation })
    if (operation === 'export') throw new MirrorError('STORAGE_FAILED', message, { operation })
    throw new MirrorError('MODULE_INVALID', message, { reason })
  }
}
