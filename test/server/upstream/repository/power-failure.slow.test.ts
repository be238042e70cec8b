import { execFileSync } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { copyFile, mkdir, mkdtempDisposable, readdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { expect, type TestContext, test } from 'vitest'
import { fsyncDirectory } from '../../../../src/base/files/replace-file.ts'
import type { GitCommandRunner } from '../../../../src/server/upstream/git/git-session.ts'
import {
  BareRepositoryStore,
  type BareRepositoryStoreParts,
} from '../../../../src/server/upstream/repository/bare-repository-store.ts'
import { changeRefs } from '../../../../src/server/upstream/repository/change-refs.ts'
import { createLocalGitRunner } from '../../../../src/server/upstream/repository/local-git.ts'
import { computeStreamSha256 } from '../../../../src/terraform/protocol/package-hash.ts'
import { parseRepositoryAddress } from '../../../../src/terraform/protocol/repository-address.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { prefers } from '../../../prerequisites.ts'

const ADDRESS = parseRepositoryAddress('git.example', 'acme/net')
const COPY = 'git/git.example/acme/net.git'
const { signal } = new AbortController()

/** Mounts an image that gets only what is flushed: ext4 neither commits on a timer nor guesses what a rename needs. */
function mount(image: string, path: string): Disposable {
  execFileSync('mount', ['-o', 'loop,commit=600,noauto_da_alloc', image, path], { stdio: 'ignore' })
  return { [Symbol.dispose]: () => void execFileSync('umount', ['-l', path]) }
}

/** A store on a file system of its own, and a repository to import into it. */
async function openStore(context: TestContext) {
  await using opened = new AsyncDisposableStack()
  const { path: top } = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-power-')))
  const [image, disk, restarted] = [join(top, 'image'), join(top, 'disk'), join(top, 'restarted')]
  for (const path of [disk, restarted]) await mkdir(path)
  try {
    execFileSync('/usr/sbin/mkfs.ext4', ['-q', image, '8M'], { stdio: 'ignore' })
    opened.use(mount(image, disk))
  } catch {
    prefers('mkfs.ext4, and permission to mount a file', false)
    context.skip()
  }
  const origin = opened.use(await TestGitRepository.create())
  await origin.commit({ 'main.tf': '# one' }, { annotated: 'v1.0.0' })
  const createWorkspace = async () => {
    const directory = await mkdtempDisposable(join(disk, 'tmp-'))
    return { ...directory, run: <T>(work: () => Promise<T>) => work() }
  }
  const store = new BareRepositoryStore(
    stubOf<BareRepositoryStoreParts>({
      directory: join(disk, 'git'),
      workspaces: { create: createWorkspace },
      maxBytes: () => 1e6,
      getPinnedCommits: () => [],
    }),
  )
  const resources = opened.move()
  return {
    origin,
    store,
    disk,
    async importOrigin(seenAt?: number): Promise<void> {
      const file = join(top, 'bundle')
      origin.git('bundle', 'create', '--quiet', file, '--all')
      const bytes = [await readFile(file)]
      const digest = await computeStreamSha256(createReadStream(file))
      const bundle = { digest, size: 1, seenAt, head: origin.git('symbolic-ref', 'HEAD') }
      const options = { releases: new Map(), freeze: async <T>(releases: T) => releases, signal }
      await store.import(ADDRESS, { ...bundle, receive: (save) => save(bytes) }, options)
    },
    /** The files that the copy would have if the power failed now. */
    async readAfterPowerFailure(): Promise<Record<string, string>> {
      await copyFile(image, `${image}.copy`)
      using _mounted = mount(`${image}.copy`, restarted)
      return await readCopy(restarted)
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

async function readCopy(disk: string): Promise<Record<string, string>> {
  const copy = join(disk, COPY)
  const entries = await readdir(copy, { recursive: true, withFileTypes: true }).catch(() => [])
  const files: Record<string, string> = {}
  for (const { parentPath, name } of entries.filter((entry) => entry.isFile()))
    files[relative(copy, join(parentPath, name))] = await readFile(join(parentPath, name), 'latin1')
  return files
}

test.for(['with', 'without'])('every finished change survives a power failure, %s dates', async (dates, context) => {
  await using subject = await openStore(context)
  const { origin, store, disk } = subject
  const importAndExpect = async (file: string, text: string): Promise<void> => {
    await subject.importOrigin(dates === 'with' ? Date.now() : undefined)
    const survived = await subject.readAfterPowerFailure()
    expect(survived).toEqual(await readCopy(disk))
    expect(survived[file]).toContain(text)
  }
  await importAndExpect('packed-refs', 'refs/tags/v1.0.0')
  await origin.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
  await importAndExpect('packed-refs', 'refs/tags/v2.0.0')
  origin.git('switch', '--quiet', '--create', 'trunk')
  await importAndExpect('HEAD', 'refs/heads/trunk')
  const commit = origin.git('commit-tree', '-m', 'on no branch', 'HEAD^{tree}')
  origin.git('update-ref', `refs/kept/${commit}`, commit)
  await importAndExpect('packed-refs', `refs/kept/${commit}`)
  await store.delete(ADDRESS)
  expect(await subject.readAfterPowerFailure()).not.toHaveProperty('HEAD')
})

test('a power failure during a change of refs leaves no empty file', async (context) => {
  await using subject = await openStore(context)
  const { origin, disk } = subject
  origin.git('branch', 'old')
  await subject.importOrigin()
  const local = createLocalGitRunner(disk, signal)
  const empty: string[] = []
  const run: GitCommandRunner['run'] = async (...args) => {
    const output = await local.run(...args)
    // When any other program flushes something, ext4 also stores git's renames, but not the contents of its files.
    await writeFile(join(disk, crypto.randomUUID()), '')
    await fsyncDirectory(disk)
    for (const [name, text] of Object.entries(await subject.readAfterPowerFailure())) if (text === '') empty.push(name)
    return output
  }
  const written = new Map([['refs/tags/new', origin.git('rev-parse', 'HEAD')]])
  await changeRefs({ ...local, run }, join(disk, COPY), {
    removed: ['refs/heads/old'],
    written,
    head: 'refs/heads/next',
  })
  expect(empty).toEqual([])
  expect((await subject.readAfterPowerFailure())['packed-refs']).toMatch(/heads\/main\n\w+ refs\/tags\/new/)
})
