import type { FileOrLinkEntry } from '../../../terraform/module-archive/entry-tree.ts'
import { invalidModuleError } from '../../../terraform/module-archive/invalid-module.ts'
import {
  type GitCommandOptions,
  type GitEnvironment,
  GitFailed,
  getBareRepositoryCwdAndEnv,
  runGit,
} from './git-command.ts'
import { type GitProcess, startGitProcess } from './git-process.ts'

/** A file of a commit. */
export interface GitBlob {
  readonly id: string
  /** Relative to the root of its own repository. */
  readonly path: string
}

/** A submodule: a directory that stands for a commit of another repository. */
export interface GitSubmoduleTreeEntry {
  readonly path: string
  readonly commit: string
}

/** An entry of `.gitmodules`. */
export interface DeclaredSubmodule {
  readonly url: string
  /** It has `update = none`, so clients do not fetch it. */
  readonly isOptional: boolean
}

const MAX_TARGET_BYTES = 4_096
const ENTRY = /^(\d{6}) (blob|commit) ([0-9a-f]+) +(\d+|-)\t(.+)$/s

/**
 * Reads trees and files directly from a repository's objects. No filter, hook or line-ending rule can change a
 * file. Disposing ends the git process.
 */
export class GitObjectReader implements AsyncDisposable {
  readonly #options: GitCommandOptions
  #reader: Promise<BlobReader> | undefined

  constructor({ gitDir, env, signal }: { gitDir: string; env: GitEnvironment; signal: AbortSignal }) {
    this.#options = { ...getBareRepositoryCwdAndEnv(gitDir, env), signal }
  }

  /**
   * All files, links and submodules of a commit.
   * @throws GitFailed; MirrorError `MODULE_INVALID`
   */
  async list(
    commit: string,
    maxFiles: number,
  ): Promise<{ entries: FileOrLinkEntry<GitBlob>[]; gitlinks: GitSubmoduleTreeEntry[] }> {
    const output = await runGit(['ls-tree', '-r', '-l', '-z', '--full-tree', commit], this.#options)
    const entries: FileOrLinkEntry<GitBlob>[] = []
    const gitlinks: GitSubmoduleTreeEntry[] = []
    for (const line of decode(output).split('\0')) {
      const [, mode, type, id = '', size, path = ''] = ENTRY.exec(line) ?? []
      if (type === undefined) continue
      if (type === 'commit') gitlinks.push({ path, commit: id })
      else if (mode === '120000') entries.push(await this.#link(path, id, Number(size)))
      else {
        const content = { id, path }
        entries.push({ kind: 'file', path, executable: mode === '100755', size: Number(size), content })
      }
      if (entries.length > maxFiles) throw invalidModuleError(`it has more than ${maxFiles} files`)
    }
    return { entries, gitlinks }
  }

  /** The last value of each setting in a commit's file in git's format. Undefined if it is missing or invalid. */
  async readSettings(commit: string, path: string): Promise<Map<string, string> | undefined> {
    const read = async (): Promise<Buffer> => {
      // `config --blob` rejects a byte order mark, which a checkout's file may have.
      const input = String(await runGit(['cat-file', 'blob', `${commit}:${path}`], this.#options))
      // An include could name any file of this machine.
      return await runGit(['config', '--no-includes', '--file', '-', '-z', '--list'], { ...this.#options, input })
    }
    const output = await read().catch((error: unknown) => {
      if (error instanceof GitFailed) return undefined
      throw error
    })
    if (output === undefined) return undefined
    const settings = new Map<string, string>()
    for (const line of output.toString('utf8').split('\0')) {
      const [, name, value = ''] = /^([^\n]+)\n(.*)$/s.exec(line) ?? []
      if (name !== undefined) settings.set(name, value)
    }
    return settings
  }

  /** The submodules by path, from the `.gitmodules` of a commit. Empty if that file cannot be read. */
  async submodules(commit: string): Promise<Map<string, DeclaredSubmodule>> {
    const settings = new Map<string, { path?: string; url?: string; update?: string }>()
    for (const [setting, value] of (await this.readSettings(commit, '.gitmodules')) ?? []) {
      const [, name, key] = /^submodule\.(.*)\.(path|url|update)$/s.exec(setting) ?? []
      if (name !== undefined && key !== undefined) settings.set(name, { ...settings.get(name), [key]: value })
    }
    const submodules = new Map<string, DeclaredSubmodule>()
    for (const { path, url, update } of settings.values()) {
      if (path && url) submodules.set(path, { url, isOptional: update === 'none' })
    }
    return submodules
  }

  /**
   * The bytes of a file. Reads run sequentially.
   * @throws MirrorError `MODULE_INVALID`, `GIT_UNAVAILABLE`, or the reason of the signal
   */
  async *read(id: string, size: number): AsyncGenerator<Uint8Array> {
    this.#reader ??= startGitProcess(['cat-file', '--batch'], this.#options).then((git) => new BlobReader(git))
    yield* (await this.#reader).read(id, size)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const reader = await this.#reader?.catch(() => undefined)
    await reader?.[Symbol.asyncDispose]()
  }

  async #link(path: string, id: string, size: number): Promise<FileOrLinkEntry<GitBlob>> {
    if (size > MAX_TARGET_BYTES) throw invalidModuleError('the target of a link is too long')
    const chunks: Uint8Array[] = []
    for await (const bytes of this.read(id, size)) chunks.push(bytes)
    return { kind: 'link', path, target: decode(Buffer.concat(chunks)), from: 'folder' }
  }
}

/** Reads many files, one after the other, from one `git cat-file --batch`. */
class BlobReader implements AsyncDisposable {
  readonly #git: GitProcess
  #rest: Buffer = Buffer.alloc(0)
  #previousRead: Promise<unknown> = Promise.resolve()

  constructor(git: GitProcess) {
    this.#git = git
  }

  async *read(id: string, size: number): AsyncGenerator<Uint8Array> {
    const before = this.#previousRead
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#previousRead = promise
    await before
    let left = size + 1
    try {
      this.#git.write(`${id}\n`)
      await this.#header(id, size)
      while (left > 0) {
        const bytes = await this.#take(left)
        left -= bytes.length
        // git adds a newline after each file.
        const content = left > 0 ? bytes : bytes.subarray(0, -1)
        if (content.length > 0) yield content
      }
    } finally {
      // The reader stopped in the middle of a file, so the position in the output is lost.
      if (left > 0) await this.#git[Symbol.asyncDispose]()
      resolve()
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#git[Symbol.asyncDispose]()
  }

  async #header(id: string, size: number): Promise<void> {
    let line = ''
    for (;;) {
      const bytes = await this.#take(256)
      const end = bytes.indexOf(0x0a)
      line += bytes.subarray(0, end < 0 ? bytes.length : end).toString('latin1')
      if (end < 0) continue
      this.#rest = Buffer.concat([bytes.subarray(end + 1), this.#rest])
      break
    }
    if (line !== `${id} blob ${size}`) throw invalidModuleError('an object is missing in its repository')
  }

  async #take(maxBytes: number): Promise<Buffer> {
    if (this.#rest.length === 0) {
      const { value, done } = await this.#git.output.next()
      if (done === true) {
        // If git could not be run, the module is not to blame.
        await this.#git.exit
        throw invalidModuleError('its repository cannot be read completely')
      }
      this.#rest = value
    }
    const taken = this.#rest.subarray(0, maxBytes)
    this.#rest = this.#rest.subarray(taken.length)
    return taken
  }
}

function decode(bytes: Buffer): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes)
  } catch (error) {
    throw invalidModuleError('it has a path that is not UTF-8', error)
  }
}
