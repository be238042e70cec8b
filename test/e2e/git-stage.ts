import { execFile } from 'node:child_process'
import { chmod, open, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type CommandRun, runCommand } from '../cli/run-command.ts'
import { type OriginOptions, startOrigin, type TestOrigin } from '../origin/origin.ts'
import { type Files, SourceFolder } from '../upstream/module-source/archive-fixture.ts'
import { GitRepository } from '../upstream/module-source/git-source-fixture.ts'
import { readToken } from './admin-client.ts'
import { gitClientEnv } from './git-client.ts'
import { type MirrorOptions, startMirror, type TestMirror } from './mirror-fixture.ts'
import { HOST } from './mirror-workspace.ts'
import { TestClock } from './test-clock.ts'

/** The name of the test repository `acme/NAME` as an item. */
export function itemOf(name: string): string {
  return `git::https://${HOST}/git/acme/${name}`
}

/** A git host, and mirrors and clients for it. Disposing removes the host and all files. */
export class GitStage implements AsyncDisposable {
  readonly origin: TestOrigin
  readonly folder: SourceFolder
  readonly #clock = new TestClock()
  readonly #opened = new AsyncDisposableStack()
  #count = 0

  private constructor(origin: TestOrigin, folder: SourceFolder) {
    this.origin = this.#opened.use(origin)
    this.folder = this.#opened.use(folder)
  }

  static async open(options?: OriginOptions): Promise<GitStage> {
    return new GitStage(await startOrigin(options), await SourceFolder.make())
  }

  /** Publishes `acme/NAME` with one commit, which has the tag `v1.0.0`. */
  async publish(name: string, files: Files = { 'main.tf': '# one' }): Promise<GitRepository> {
    const repository = this.#opened.use(await GitRepository.make())
    await repository.commit(files, { annotated: 'v1.0.0' })
    this.origin.serveGit(`acme/${name}`, { path: repository.path })
    return repository
  }

  /** For a mirror that serves `acme/*`. */
  options(config: Record<string, unknown> = {}): MirrorOptions {
    const git = { [HOST]: { include: ['git/acme/*'], address: this.origin.address } }
    const hosts = { [HOST]: { caFile: './origin-ca.pem' } }
    return { origin: this.origin, now: this.#clock.now, config: { upstream: { retries: 0 }, git, hosts, ...config } }
  }

  /** The caller disposes of the mirror. */
  start(config?: Record<string, unknown>): Promise<TestMirror> {
    return startMirror(this.options(config))
  }

  /** Makes mirrors ask the origin at the next clone. */
  expire(): void {
    this.#clock.advance(11_000)
  }

  /** A path that is not in use. */
  newPath(): string {
    return join(this.folder.path, String(++this.#count))
  }

  /** Clones through a mirror. Returns the text of `main.tf`. */
  async clone(mirror: TestMirror, name: string, ref?: string): Promise<string> {
    const folder = this.newPath()
    const env = { PATH: process.env.PATH, ...(await gitClientEnv(mirror, this.folder.path)) }
    const args = [...(ref === undefined ? [] : [`--branch=${ref}`]), `https://${HOST}/git/acme/${name}.git`, folder]
    await promisify(execFile)('git', ['clone', '--quiet', '--template=', ...args], { env })
    return await readFile(join(folder, 'main.tf'), 'utf8')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync()
  }
}

/** Runs a command of `terramirror` against a mirror. */
export async function operate(mirror: TestMirror, ...args: string[]): Promise<CommandRun> {
  const trust = mirror.caPem === '' ? [] : ['--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
  const server = ['--server', mirror.adminUrl, ...trust]
  return await runCommand([...args, ...server], { TERRAMIRROR_ADMIN_TOKEN: await readToken(mirror) })
}

/** The paths of the packs of a cached repository. */
export async function packsOf({ dataDir }: TestMirror, name: string): Promise<string[]> {
  const folder = join(dataDir, 'git', HOST, `git/acme/${name}.git/objects/pack`)
  return (await readdir(folder)).filter((file) => file.endsWith('.pack')).map((file) => join(folder, file))
}

/** Overwrites some bytes of a cached repository. */
export async function damage(mirror: TestMirror, name: string): Promise<void> {
  const [pack = ''] = await packsOf(mirror, name)
  await chmod(pack, 0o644)
  await using file = await open(pack, 'r+')
  await file.write('XXXXXXXX', 40)
}

/** Moves the tag `v1.0.0` to a new commit, in which `main.tf` is `# moved`. Returns the commit. */
export async function moveRelease(repository: GitRepository): Promise<string> {
  const commit = await repository.commit({ 'main.tf': '# moved' })
  repository.git('tag', '--force', 'v1.0.0')
  return commit
}
