import { createReadStream } from 'node:fs'
import { mkdtempDisposable, readFile, symlink, utimes } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'vitest'
import { GitFailed } from '../../../../src/server/upstream/git/git-command.ts'
import type { GitFetcher } from '../../../../src/server/upstream/git/git-fetcher.ts'
import type { GitCommandRunner } from '../../../../src/server/upstream/git/git-session.ts'
import { parseRefAdvertisement } from '../../../../src/server/upstream/git/ref-advertisement.ts'
import {
  BareRepositoryStore,
  type BareRepositoryStoreParts,
} from '../../../../src/server/upstream/repository/bare-repository-store.ts'
import { createLocalGitRunner } from '../../../../src/server/upstream/repository/local-git.ts'
import { computeStreamSha256 } from '../../../../src/terraform/protocol/package-hash.ts'
import { parseRepositoryAddress } from '../../../../src/terraform/protocol/repository-address.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { stubOf } from '../../../fixtures/stub.ts'

export const STORED_REPOSITORY = parseRepositoryAddress('git.example', 'net')
const { signal } = new AbortController()
const OPTIONS = { releases: new Map(), freeze: async <T>(releases: T) => releases, signal }

/** A store with a copy of a repository that has the branches `main` and `topic`, and the tag `latest`. */
export async function openTestRepositoryStore({
  isMirror = false,
  directory = 'git',
  releaseTags = [] as string[],
} = {}) {
  await using opened = new AsyncDisposableStack()
  const { path: top } = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-store-')))
  const origin = opened.use(await TestGitRepository.create())
  await origin.commit({ 'main.tf': '# one' }, { tag: 'latest' })
  origin.git('branch', 'topic')
  for (const tag of releaseTags) origin.git('tag', tag)
  await symlink(join(origin.path, '.git'), join(top, 'net.git'))
  const copy = join(top, directory, 'git.example/net.git')
  const createWorkspace = async () => ({
    ...(await mkdtempDisposable(join(top, 'tmp-'))),
    run: <T>(work: () => Promise<T>) => work(),
  })
  const state = { pinned: [] as string[], keepsAllCommits: false, isStale: false, listsWithoutGit: true }
  const contacts: ('git' | 'http')[] = []
  async function listRefsWithoutGit() {
    contacts.push('http')
    const refs = origin.git('upload-pack', '--stateless-rpc', '--advertise-refs', '.')
    const listing = parseRefAdvertisement(Buffer.from(`001e# service=git-upload-pack\n0000${refs}`))
    return state.listsWithoutGit && listing !== undefined ? { listing, isStale: state.isStale } : undefined
  }
  let failingCommand = ''
  async function connect<T>(_source: unknown, _signal: unknown, work: (git: GitCommandRunner) => Promise<T>) {
    contacts.push('git')
    await using workspace = await createWorkspace()
    const git = createLocalGitRunner(workspace.path, signal)
    const run: GitCommandRunner['run'] = (args, options) =>
      args.includes(failingCommand) ? Promise.reject(new GitFailed('killed')) : git.run(args, options)
    return await work({ ...git, run })
  }
  const store = new BareRepositoryStore(
    stubOf<BareRepositoryStoreParts>({
      directory: join(top, directory),
      workspaces: { create: createWorkspace },
      maxBytes: () => 1e6,
      getGitFetcher: () => stubOf<GitFetcher>({ connect, listRefsWithoutGit }),
      getHostSettings: () => ({ base: `file://${top}/`, allowsUnlisted: true, isMirror }),
      getPinnedCommits: () => [...state.pinned],
      keepsAllCommits: () => state.keepsAllCommits,
      keepsDamaged: () => false,
      mayFollowRename: () => false,
      shutdown: signal,
    }),
  )
  await store.update(STORED_REPOSITORY, OPTIONS)

  /** A cached response has the very same chunks as the first one. */
  async function listRefs(): Promise<{ text: string; firstChunk: Uint8Array | undefined }> {
    const response = await store.serveUploadPack(STORED_REPOSITORY, { body: undefined, protocol: undefined, signal })
    const chunks = await Array.fromAsync(response ?? [])
    return { text: Buffer.concat(chunks).toString(), firstChunk: chunks[0] }
  }
  const resources = opened.move()
  return {
    origin,
    store,
    copy,
    /** Tests may change what the pin sets and the host report. */
    state,
    /** How the store has contacted the host. */
    contacts,
    listRefs,
    /** As on a file system whose dates are too coarse to show a change. */
    async listRefsWithFixedDate() {
      await utimes(join(copy, 'packed-refs'), 1, 1)
      return await listRefs()
    },
    update: (wanted?: string[]) => store.update(STORED_REPOSITORY, { ...OPTIONS, wanted }),
    async failUpdateAt(argument: string): Promise<void> {
      failingCommand = argument
      await expect(store.update(STORED_REPOSITORY, OPTIONS)).rejects.toThrow(GitFailed)
      failingCommand = ''
    },
    async importOrigin(): Promise<void> {
      const file = join(top, 'bundle')
      origin.git('bundle', 'create', '--quiet', file, '--all')
      const bytes = [await readFile(file)]
      const bundle = { digest: await computeStreamSha256(createReadStream(file)), size: 1, head: 'refs/heads/main' }
      await store.import(STORED_REPOSITORY, { ...bundle, receive: (save) => save(bytes) }, OPTIONS)
    },
    /** Points a ref of the origin at a new commit, and returns the commit. */
    move(ref: string): string {
      const commit = origin.git('commit-tree', '-m', ref, '-p', 'HEAD', 'HEAD^{tree}')
      origin.git('update-ref', ref, commit)
      return commit
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}
