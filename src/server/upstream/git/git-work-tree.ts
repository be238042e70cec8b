import { mkdir, readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { MirrorError } from '../../../base/errors.ts'
import { invalidModuleError } from '../../../terraform/module-archive/invalid-module.ts'
import type { TempWorkspace } from '../workspace.ts'
import { type GitCommandOptions, type GitEnvironment, GitFailed, runGit } from './git-command.ts'
import { GIT_DISK_FULL_PATTERN } from './git-failure.ts'

/** `git init` sets `core.ignoreCase` to suit the mirror's file system, and patterns would then match other files. */
const AS_ON_LINUX = ['core.autocrlf=false', 'core.eol=lf', 'core.ignoreCase=false', 'core.precomposeUnicode=false']
const MEASURE_EVERY_MS = 100
/** Git's buffers grow in steps, and it needs some for other things than files. */
const MIN_ALLOCATION_BYTES = 64 * 1024 * 1024

export interface GitWorkTreeParts {
  /** A bare repository in the workspace. */
  readonly gitDir: string
  readonly commit: string
  readonly workspace: TempWorkspace
  readonly env: GitEnvironment
  readonly signal: AbortSignal
}

/** A file as a checkout has it. */
export interface ConvertedFile {
  /** Absolute. It exists as long as the workspace. */
  readonly file: string
  readonly size: number
}

/**
 * Lets git apply the `.gitattributes` of a commit. Git names the files that it writes, so the repository cannot choose
 * a path on disk. No filter program runs, because none is configured. Methods throw MirrorError `MODULE_INVALID`,
 * `STORAGE_*` and `GIT_UNAVAILABLE`, or the reason of the signal.
 */
export class GitWorkTree {
  readonly #parts: GitWorkTreeParts
  readonly #directory: string
  #indexed: Promise<unknown> | undefined

  constructor(parts: GitWorkTreeParts) {
    this.#parts = parts
    this.#directory = join(parts.gitDir, 'work-tree')
  }

  /** By path. A value is `set`, `unset`, `unspecified`, or the text after `=`. */
  async readAttributes<Name extends string>(
    names: readonly Name[],
    paths: readonly string[],
  ): Promise<Map<string, Partial<Record<Name, string>>>> {
    await this.#createIndex()
    const output = await this.#run(['check-attr', '--cached', '--stdin', '-z', ...names], { input: toInput(paths) })
    const attributes = new Map<string, Partial<Record<Name, string>>>()
    for (const [, path = '', name = '', value] of output.matchAll(/([^\0]*)\0([^\0]*)\0([^\0]*)\0/g))
      attributes.set(path, { ...attributes.get(path), [name]: value })
    return attributes
  }

  /** The paths of the commit that match any of these patterns, which are lines of a `.gitignore`. */
  async listMatches(patterns: readonly string[]): Promise<Set<string>> {
    const { gitDir, workspace } = this.#parts
    await this.#createIndex()
    const file = join(gitDir, 'patterns')
    await workspace.run(() => writeFile(file, patterns.join('\n')))
    const output = await this.#run(['ls-files', '--cached', '--ignored', '-z', `--exclude-from=${file}`])
    return new Set(output.split('\0'))
  }

  /**
   * Writes files as a checkout would, and returns them by path. Undefined if they have more than `maxBytes`. `warnings`
   * is what git said about files that it left unconverted. Call it at most once.
   */
  async convert(
    paths: readonly string[],
    maxBytes: number,
  ): Promise<{ files: Map<string, ConvertedFile>; warnings: string } | undefined> {
    const { workspace } = this.#parts
    await this.#createIndex()
    let warnings = ''
    const stop = new AbortController()
    const writing = this.#run(['checkout-index', '--temp', '--stdin', '-z'], {
      input: toInput(paths),
      // Git converts some files in memory, where they can grow many times over before anything is written.
      env: { GIT_ALLOC_LIMIT: String(2 * maxBytes + MIN_ALLOCATION_BYTES) },
      signal: AbortSignal.any([this.#parts.signal, stop.signal]),
      onStderr: (stderr) => {
        warnings = stderr.trim()
      },
    })
    try {
      for (;;) {
        const hasEnded = await settledWithin(writing, MEASURE_EVERY_MS)
        const sizes = await workspace.run(() => this.#measure())
        if ([...sizes.values()].reduce((sum, size) => sum + size, 0) > maxBytes) return undefined
        if (hasEnded) return { files: this.#parseWritten(await writing, sizes), warnings }
      }
    } finally {
      stop.abort()
      await writing.catch(() => undefined)
    }
  }

  #parseWritten(output: string, sizes: ReadonlyMap<string, number>): Map<string, ConvertedFile> {
    const files = new Map<string, ConvertedFile>()
    for (const [, name = '', path = ''] of output.matchAll(/([^\t]+)\t([^\0]+)\0/g))
      files.set(path, { file: join(this.#directory, name), size: sizes.get(name) ?? 0 })
    return files
  }

  /** The sizes of the files that git has written, by their temporary names. */
  async #measure(): Promise<Map<string, number>> {
    const names = await readdir(this.#directory)
    const measure = async (name: string) => [name, (await stat(join(this.#directory, name))).size] as const
    return new Map(await Promise.all(names.map(measure)))
  }

  #createIndex(): Promise<unknown> {
    const { workspace, commit } = this.#parts
    this.#indexed ??= workspace.run(() => mkdir(this.#directory)).then(() => this.#run(['read-tree', commit]))
    return this.#indexed
  }

  async #run(args: readonly string[], { env: added, ...options }: Partial<GitCommandOptions> = {}): Promise<string> {
    const { gitDir, signal } = this.#parts
    const env = { ...this.#parts.env, ...added, GIT_DIR: gitDir, GIT_WORK_TREE: this.#directory }
    const settings = AS_ON_LINUX.flatMap((setting) => ['-c', setting])
    try {
      return String(await runGit([...settings, ...args], { cwd: this.#directory, env, signal, ...options }))
    } catch (error) {
      throw error instanceof GitFailed ? toCheckoutError(error) : error
    }
  }
}

function toInput(paths: readonly string[]): string {
  return paths.map((path) => `${path}\0`).join('')
}

function toCheckoutError(error: GitFailed): MirrorError {
  // `checkout-index` does not say why it cannot write.
  if (GIT_DISK_FULL_PATTERN.test(error.stderr) || /^error: unable to write file \.merge_file_/m.test(error.stderr))
    return new MirrorError(
      'STORAGE_FULL',
      'Cannot check out a module: the disk is full.',
      { operation: 'write' },
      error,
    )
  if (/attempting to allocate \d+ over limit/.test(error.stderr))
    return invalidModuleError('a checkout of one of its files is larger than the limit for a module', error)
  const lastLine = error.stderr.trim().split('\n').at(-1) ?? ''
  return invalidModuleError(`git cannot check it out: ${JSON.stringify(lastLine.slice(0, 200))}`, error)
}
