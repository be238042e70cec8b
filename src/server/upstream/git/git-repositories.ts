import type { Log } from '../../../base/log.ts'
import type { ModuleFile, ModuleLimits, ModuleTree } from '../../../terraform/module-archive/module-tree.ts'
import { layOutTree, type TreeLayout } from '../../../terraform/module-archive/tree-layout.ts'
import { type GitSource, refusedSource } from '../../../terraform/protocol/module-source.ts'
import { isFullCommitId } from '../../../terraform/protocol/repository-address.ts'
import type { Workspaces } from '../module-source/workspace.ts'
import type { UpstreamObserver } from '../observer.ts'
import { RateLimits } from '../rate-limits.ts'
import { Retries } from '../retry.ts'
import type { UrlRules } from '../url-rules.ts'
import type { Dial } from './dial.ts'
import type { GitCredentials } from './git-credentials.ts'
import { makeGitEnvironment, sshHost } from './git-environment.ts'
import type { GitPlace } from './git-objects.ts'
import { type ConnectedGit, GitSession } from './git-session.ts'
import { TunnelProxy } from './tunnel-proxy.ts'

export interface GitRepositoriesOptions {
  readonly assertUrlAllowed: UrlRules
  readonly dial: Dial
  readonly credentials: ReadonlyMap<string, GitCredentials>
  /** PEM texts, added to the public roots. */
  readonly ca: readonly string[]
  readonly userAgent: string
  readonly workspaces: Workspaces
  readonly limits: ModuleLimits
  /** How long a host may send nothing. */
  readonly idleTimeoutMs: number
  /** How many times a failed fetch is retried. */
  readonly retries: number
  readonly observer: UpstreamObserver
  readonly log: Log
  /** For tests: allows `git::file`. */
  readonly allowFile?: boolean
}

/** The maximum total wait for a host's rate limits. It is the same as for archives. */
const MAX_WAIT_MS = 180_000

/** Fetches modules from git repositories with the system's `git`, in an isolated environment. */
export class GitRepositories {
  readonly #options: GitRepositoriesOptions
  readonly #rateLimits = new RateLimits(Date.now)
  readonly #acceptedAuthHeaders = new Map<string, string>()

  constructor(options: GitRepositoriesOptions) {
    this.#options = options
  }

  /**
   * The files of the commit that a source names, including submodules. The caller disposes of the tree. Only the signal
   * limits the time.
   * @throws MirrorError `MODULE_SOURCE_REFUSED`, `MODULE_INVALID`, `UPSTREAM_*`, `STORAGE_*`; the reason of the signal
   */
  async open(source: GitSource, signal: AbortSignal): Promise<ModuleTree> {
    return await this.#attempt(source, signal, async (session, opened) => {
      const { entries, commit, moving } = await session.fetch(source, { prefix: '', depth: 0 })
      const layout = layOutTree(entries, { limits: this.#options.limits, stripTopDirectory: false })
      return new GitTree({ kind: 'commit', commit, moving }, layout, opened.move())
    })
  }

  /**
   * The commit that a tag or branch points to now. Undefined if the source names a commit.
   * @throws the same errors as `open`
   */
  async currentCommit(source: GitSource, signal: AbortSignal): Promise<string | undefined> {
    if (source.ref !== undefined && isFullCommitId(source.ref)) return undefined
    return await this.#attempt(source, signal, async (session) => (await session.resolve(source)).commit)
  }

  /**
   * Runs `work` with a git that can connect to the source's host, and retries after transient failures.
   * @throws the same errors as `open`, and those of `work`
   */
  async connect<T>(source: GitSource, signal: AbortSignal, work: (git: ConnectedGit) => Promise<T>): Promise<T> {
    return await this.#attempt(source, signal, (session) => session.connect(source, work))
  }

  /** Runs `work` in a new session, and retries after transient failures. Disposes of `opened` afterward. */
  async #attempt<T>(
    source: GitSource,
    signal: AbortSignal,
    work: (session: GitSession, opened: AsyncDisposableStack) => Promise<T>,
  ): Promise<T> {
    this.#assertAllowed(source)
    const { retries, observer, log } = this.#options
    const { url } = source
    const attempts = new Retries({ url, signal, retries, maxWaitMs: MAX_WAIT_MS, observer, log, random: Math.random })
    return await attempts.run(async () => {
      await using opened = new AsyncDisposableStack()
      const session = await this.#startSession(opened, signal)
      return await session.run(source, () => work(session, opened))
    })
  }

  async #startSession(opened: AsyncDisposableStack, signal: AbortSignal): Promise<GitSession> {
    const { workspaces, assertUrlAllowed, dial, limits, idleTimeoutMs, observer, allowFile = false } = this.#options
    const { credentials, ca, userAgent } = this.#options
    const workspace = opened.use(await workspaces.create())
    const received = (host: string, bytes: number): void => observer.received(host, bytes)
    const maxBytes = limits.downloadBytes
    const proxy = opened.use(await TunnelProxy.start({ assertUrlAllowed, dial, maxBytes, idleTimeoutMs, received }))
    const directory = workspace.path
    const env = await workspace.run(() =>
      makeGitEnvironment({ credentials, ca, userAgent, directory, proxy, allowFile }),
    )
    return new GitSession({
      workspace,
      proxy,
      env,
      credentials,
      acceptedAuthHeaders: this.#acceptedAuthHeaders,
      rateLimits: this.#rateLimits,
      opened,
      signal,
      limits,
      assertAllowed: (url) => this.#assertAllowed(url),
    })
  }

  /** Checks a source before git runs, because our message says more than git's. */
  #assertAllowed({ url }: GitSource): void {
    const scheme = url.protocol.slice(0, -1)
    if (scheme === 'file' && this.#options.allowFile === true) return
    if (scheme !== 'https' && scheme !== 'ssh')
      throw refusedSource(`git::${scheme}`, 'only https and ssh are allowed for repositories')
    this.#options.assertUrlAllowed(new URL(`https://${url.hostname}:${url.port || (scheme === 'ssh' ? 22 : 443)}/`))
    if (scheme === 'https') return
    const host = sshHost(url)
    const { sshKeyFile, knownHostsFile } = this.#options.credentials.get(host) ?? {}
    if (sshKeyFile === undefined || knownHostsFile === undefined) {
      throw refusedSource(
        'git::ssh',
        `set hosts.${host}.sshKeyFile and hosts.${host}.knownHostsFile, or let the registry name an https URL`,
      )
    }
  }
}

class GitTree implements ModuleTree {
  readonly revision: ModuleTree['revision']
  readonly files: ReadonlyMap<string, ModuleFile>
  readonly notes: readonly string[]
  readonly #resources: AsyncDisposableStack

  constructor(revision: ModuleTree['revision'], layout: TreeLayout<GitPlace>, resources: AsyncDisposableStack) {
    this.revision = revision
    this.notes = layout.notes
    this.#resources = resources
    this.files = new Map(
      [...layout.files].map(([path, { size, executable, content }]) => [
        path,
        { size, executable, read: () => content.objects.read(content.id, size) },
      ]),
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#resources[Symbol.asyncDispose]()
  }
}
