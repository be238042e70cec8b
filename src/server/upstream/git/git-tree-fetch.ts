import { posix } from 'node:path'
import { isMissingRefError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { FileOrLinkEntry } from '../../../terraform/module-archive/entry-tree.ts'
import { invalidModuleError } from '../../../terraform/module-archive/invalid-module.ts'
import type { ModuleSizeLimits } from '../../../terraform/module-archive/module-tree.ts'
import {
  type GitModuleSource,
  parseRemoteModuleSource,
  rejectedModuleSourceError,
} from '../../../terraform/protocol/module-source.ts'
import { isRepositoryDenied } from './git-failure.ts'
import type { DeclaredSubmodule, GitBlob, GitObjectReader } from './git-object-reader.ts'
import type { GitFetchSession } from './git-session.ts'
import type { GitWorkTree } from './git-work-tree.ts'

const MAX_SUBMODULES = 100
const MAX_DEPTH = 5

/** The repository of a module, or one of its submodules. */
export interface FetchedRepository {
  readonly source: GitModuleSource
  readonly commit: string
  readonly objects: GitObjectReader
  readonly workTree: GitWorkTree
  /** True if the commit has a `.gitattributes` file. */
  readonly hasAttributes: boolean
  /** True in and below a submodule that clients do not fetch. */
  readonly isOptional: boolean
}

/** Where the bytes of a file are. A link has the same object as its target. */
export interface GitBlobLocation extends GitBlob {
  readonly repository: FetchedRepository
}

type GitTreeEntry = FileOrLinkEntry<GitBlobLocation>

/** Where a repository's files go in a module. `depth` counts the submodules that lead there. */
interface TreeLocation {
  readonly prefix: string
  readonly depth: number
  readonly isOptional: boolean
}

export interface GitTreeFetchParts {
  readonly session: GitFetchSession
  readonly limits: ModuleSizeLimits
  readonly log: Log
  /**
   * Checks a submodule, and returns the source to fetch.
   * @throws MirrorError
   */
  readonly admit: (source: GitModuleSource) => GitModuleSource
}

/** One fetch of a repository and its submodules. */
export class GitTreeFetch {
  readonly #parts: GitTreeFetchParts
  #count = 0

  constructor(parts: GitTreeFetchParts) {
    this.#parts = parts
  }

  /**
   * The entries of a source and of its submodules, with `prefix` before their paths.
   * Call it inside the session's `run`.
   */
  async fetch(
    source: GitModuleSource,
    { prefix, depth, isOptional }: TreeLocation = { prefix: '', depth: 0, isOptional: false },
  ): Promise<{ entries: GitTreeEntry[]; commit: string; moving: boolean }> {
    const { session, limits } = this.#parts
    if (depth > MAX_DEPTH || this.#count > MAX_SUBMODULES)
      throw invalidModuleError(`it has more than ${MAX_SUBMODULES} submodules, or they are nested too deeply`)
    this.#count += 1
    const { commit, moving, objects, workTree } = await session.fetch(source)
    const { entries: own, gitlinks } = await objects.list(commit, limits.files)
    const hasAttributes = own.some(({ path }) => posix.basename(path) === '.gitattributes')
    const repository = { source, commit, objects, workTree, hasAttributes, isOptional }
    const entries = own.map((entry): GitTreeEntry => {
      const path = prefix + entry.path
      return entry.kind === 'link' ? { ...entry, path } : { ...entry, path, content: { ...entry.content, repository } }
    })
    const declared = gitlinks.length === 0 ? undefined : await objects.submodules(commit)
    for (const link of gitlinks) {
      const submodule = declared?.get(link.path)
      if (submodule === undefined)
        throw invalidModuleError(`it has a submodule without a URL at ${JSON.stringify(link.path)}`)
      const location = {
        prefix: `${prefix}${link.path}/`,
        depth: depth + 1,
        isOptional: isOptional || submodule.isOptional,
      }
      const found = await this.#fetchSubmodule(source, { ...submodule, commit: link.commit }, location)
      for (const entry of found) entries.push(entry)
      if (entries.length > limits.files) throw invalidModuleError(`it has more than ${limits.files} files`)
    }
    return { entries, commit, moving }
  }

  /**
   * An optional submodule is left out only if the mirror may not read it, or its commit is gone. An outage must not
   * decide which files a version has, and released mirrors have frozen digests that include the readable ones.
   */
  async #fetchSubmodule(
    parent: GitModuleSource,
    { url, commit, isOptional }: DeclaredSubmodule & { readonly commit: string },
    location: TreeLocation,
  ): Promise<GitTreeEntry[]> {
    const { session, admit, log } = this.#parts
    try {
      const source = admit(submoduleSource(url, parent, commit))
      // Errors name the submodule's URL.
      const { entries } = await session.run(source, () => this.fetch(source, location))
      return entries
    } catch (error) {
      const isUnreadable = isRepositoryDenied(error) || isMissingRefError(error)
      if (!isOptional || !isUnreadable) throw error
      session.clearFailure()
      log.warn(
        { repository: redactUrl(parent.url), submodule: location.prefix, code: error.code, reason: error.message },
        'left out a submodule with "update = none" that the mirror cannot read; clients do not fetch it either',
      )
      return []
    }
  }
}

/** Relative URLs are relative to the repository's own URL, taken as a directory, with its login. */
function submoduleSource(address: string, parent: GitModuleSource, commit: string): GitModuleSource {
  const relative = /^\.\.?\//.test(address)
  const text = relative ? new URL(address, `${parent.url.href.replace(/(?<!\/)\/+$/, '')}/`).href : address
  const source = parseRemoteModuleSource(text.startsWith('git::') ? text : `git::${text}`)
  if (source.kind === 'git') return { ...source, ref: commit, login: relative ? parent.login : source.login }
  throw rejectedModuleSourceError('git', 'the URL of a submodule is not that of a git repository')
}
