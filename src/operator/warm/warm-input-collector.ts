import { readFileSync, statSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { UncoveredDependency } from '../../admin-api/jobs.ts'
import { decodeTextFileOrProblem } from '../../base/files/text-file.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import type { ConfinedLocalDirectory, ConfinedLocalDirectoryEntry } from '../../command-line/local-directory.ts'
import { decodeTerraformFileOrProblem } from '../../terraform/hcl/file-encoding.ts'
import { getTerraformFileKind } from '../../terraform/hcl/file-names.ts'
import type { InitEnvironment } from '../../terraform/hcl/init-environment.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceFileSystem } from '../../terraform/hcl/source-tree.ts'
import { TerragruntVariableFile } from '../../terraform/hcl/terragrunt/variable-file.ts'
import type { HclObjectValue } from '../../terraform/hcl/value.ts'
import {
  INVALID_TOML_PROBLEM,
  MISE_SETTINGS_FILE,
  readDefaultMiseEnv,
  redactVersionPinFile,
} from '../../terraform/protocol/version-files.ts'

/** The API's limits. */
const MAX_FILE_BYTES = 1_000_000
const MAX_PATH_LENGTH = 1_000

const PULL_THROUGH = 'or run init through the mirror before you export.'

/** Variable files and version files may hold secrets, so they are not recorded as they are. */
type FileUse = 'configuration' | 'variables' | 'versions'

/** Reads the files of a local directory, and records what the mirror needs in order to come to the same results. */
export class WarmInputCollector {
  /** By path, in the order of reading. A file whose existence alone mattered is empty. */
  readonly texts = new Map<string, string>()
  /** Called directories that are symbolic links, and where they lead. */
  readonly links = new Map<string, string>()
  readonly linkedFiles = new Set<string>()
  /** By path. */
  readonly skipped = new Map<string, UncoveredDependency>()
  /** The skipped configuration and lock files that are not links, so that `init` certainly reads them. */
  readonly skippedConfiguration = new Set<string>()
  /** The configuration files of each directory that was listed. */
  readonly listed = new Map<string, readonly string[] | undefined>()
  /** The size of `texts` as JSON. */
  bytes = 0
  readonly files: SourceFileSystem
  readonly #local: ConfinedLocalDirectory
  readonly #hidden: ReadonlySet<string>
  readonly #variableFiles = new Map<string, TerragruntVariableFile>()
  /** Those that were opened since their values were last recorded. */
  readonly #openedVariableFiles = new Set<TerragruntVariableFile>()

  /** The files at the paths `hidden` are treated as missing. */
  constructor(local: ConfinedLocalDirectory, environment: InitEnvironment, hidden: readonly string[]) {
    this.#hidden = new Set(hidden)
    this.#local = local
    this.files = {
      list: async (directory) => this.#list(directory),
      read: (path) => this.#read(path),
      variables: (path) => this.#variables(path),
      exists: (path) => this.#exists(path),
      hasEntries: (directory) => this.#hasEntries(directory),
      realPath: (directory) => this.#realPath(directory),
      environment,
      location: local.location,
    }
  }

  #list(directory: string): readonly string[] | undefined {
    if (!this.listed.has(directory)) {
      const entries = this.#local.find(directory)?.isDirectory ? this.#entries(directory) : []
      const names = entries.filter((entry) => this.#isUsableConfigFile(directory, entry)).map(({ name }) => name)
      this.listed.set(directory, names.length === 0 ? undefined : names)
    }
    return this.listed.get(directory)
  }

  #isUsableConfigFile(directory: string, { name, kind, isLink, isDirectory }: ConfinedLocalDirectoryEntry): boolean {
    if (isDirectory || getTerraformFileKind(name) === undefined) return false
    // A variable file that cannot be read only matters if a source needs a variable, which is then reported.
    if (getTerraformFileKind(name) === 'variables') return kind !== 'broken'
    const path = joinSourceTreePath(directory, name)
    if (this.#local.find(path) === undefined)
      this.#skip(path, 'its name is not UTF-8, or its directory lacks the execute permission')
    if (this.#read(path) !== undefined) return true
    if (kind === 'file' && !isLink && /^(?:module|lock)$/.test(getTerraformFileKind(name) ?? ''))
      this.skippedConfiguration.add(path)
    return false
  }

  #entries(directory: string): ConfinedLocalDirectoryEntry[] {
    try {
      return this.#local.list(directory)
    } catch (error) {
      this.#skip(directory, `it cannot be read (${(error as NodeJS.ErrnoException).code})`, 'Correct its permissions.')
      return []
    }
  }

  /** @throws CommandError (usage) for a configuration file in the named directory itself that is not text */
  #read(path: string, use: FileUse = 'configuration'): string | undefined {
    const known = this.texts.get(path)
    if (known) return known
    const entry = this.#local.find(path)
    if (entry === undefined || entry.isDirectory || this.#hidden.has(path)) return undefined
    const kind = getTerraformFileKind(posix.basename(path))
    if (entry.kind === 'broken') return this.#skip(path, 'the symbolic link is broken', 'Correct or remove the link.')
    // Configuration may call modules anywhere, but must not make this command send arbitrary files.
    if (entry.kind === 'outside' || (kind === undefined && !this.#local.contains(path) && !this.#isSharedHcl(path))) {
      const reason = `${entry.isLink ? 'the symbolic link points' : 'the file is'} outside the directory and its git work tree`
      return this.#skip(path, reason, `Warm a directory that contains it, ${PULL_THROUGH}`)
    }
    if (entry.kind !== 'file' || !isSendable(path))
      return this.#skip(path, 'it is not a regular file, or its name is unusual')
    const file = join(this.#local.top, path)
    let bytes: Buffer
    try {
      if (statSync(file).size > MAX_FILE_BYTES) return this.#skip(path, `it is larger than ${MAX_FILE_BYTES} bytes`)
      bytes = readFileSync(file)
    } catch (error) {
      return this.#skip(
        path,
        `it cannot be read (${(error as NodeJS.ErrnoException).code})`,
        'Correct its permissions.',
      )
    }
    const syntax = kind !== undefined && path.endsWith('.json') ? 'json' : 'hcl'
    const decoded = use === 'versions' ? decodeTextFileOrProblem(bytes) : decodeTerraformFileOrProblem(bytes, syntax)
    if ('problem' in decoded) {
      const isOwn = getSourceTreeParentPath(path) === '' && !entry.isLink && (kind === 'module' || kind === 'lock')
      if (isOwn) throw cliUsageError(`${file} ${decoded.problem}`)
      return this.#skip(path, `it ${decoded.problem}`, 'Correct the file.')
    }
    if (entry.isLink) this.linkedFiles.add(path)
    // Variable files are only sent in redacted form.
    if (kind !== 'variables' && use === 'configuration') this.record(path, decoded.text)
    return decoded.text
  }

  #variables(path: string): HclObjectValue | undefined {
    if (!this.#variableFiles.has(path)) {
      const text = this.#read(path, 'variables')
      if (text !== undefined) this.#variableFiles.set(path, new TerragruntVariableFile(path, text))
    }
    const file = this.#variableFiles.get(path)
    if (file !== undefined) this.#openedVariableFiles.add(file)
    return file?.values()
  }

  /** Records the values that were used so far from the variable files that Terragrunt files name. */
  recordUsedVariables(): void {
    for (const file of this.#openedVariableFiles) {
      const { path, text } = file.redacted()
      if (this.texts.get(path) !== text) this.record(path, text)
    }
    this.#openedVariableFiles.clear()
  }

  /** A file that the configuration itself reads stays whole. */
  recordVersionFile(path: string, maxFiles: number): void {
    if (this.texts.get(path)) return
    const text =
      this.texts.size < maxFiles
        ? this.#read(path, 'versions')
        : this.#skip(path, `one request is limited to ${maxFiles} files`, 'Warm its directory separately.')
    if (text === undefined) return
    const redacted = redactVersionPinFile(path, text) ?? this.#skipInvalidToml(path)
    if (redacted !== undefined) this.record(path, redacted)
  }

  /** Does not send the file. */
  readDefaultMiseEnv(directory: string): string {
    const path = joinSourceTreePath(directory, MISE_SETTINGS_FILE)
    return readDefaultMiseEnv(this.#read(path, 'versions') ?? '') ?? this.#skipInvalidToml(path) ?? ''
  }

  #skipInvalidToml(path: string): undefined {
    return this.#skip(path, `it ${INVALID_TOML_PROBLEM}`, 'Correct the file.')
  }

  /** Without a work tree, a Terragrunt project reaches up to a directory that has `.hcl` files itself. */
  #isSharedHcl(path: string): boolean {
    if (!path.endsWith('.hcl') || this.#local.workTree !== undefined) return false
    const [ancestor = ''] = /^(?:\.\.\/)*/.exec(this.#local.realPath(path)) ?? []
    return this.#entries(ancestor).some(({ name }) => /^[^.].*\.hcl$/.test(name))
  }

  record(path: string, text: string): void {
    this.texts.set(path, text)
    this.bytes += Buffer.byteLength(JSON.stringify([path, text]))
  }

  #exists(path: string): boolean {
    if (path === '' || path.endsWith('..') || this.texts.has(path)) return true
    if (this.#local.find(path) === undefined || !isSendable(path) || this.#hidden.has(path)) return false
    this.record(path, '')
    return true
  }

  /** An empty directory is not recorded, so the mirror treats it as missing. */
  #hasEntries(directory: string): boolean {
    if (!this.#local.find(directory)?.isDirectory) return false
    const hasContent = this.#entries(directory).some(({ name }) => name !== '.git')
    return hasContent && this.#exists(directory)
  }

  #realPath(directory: string): string {
    const real =
      this.#local.find(directory)?.isDirectory && isSendable(directory) ? this.#local.realPath(directory) : directory
    if (real !== directory) this.links.set(directory, real)
    return real
  }

  #skip(file: string, reason: string, remedy = `Change that, ${PULL_THROUGH}`): undefined {
    if (getTerraformFileKind(posix.basename(file)) !== 'variables')
      this.skipped.set(file, { file, reason: `not read: ${reason}`, remedy })
    // An empty text would be mistaken for the file's content.
    this.texts.delete(file)
    return undefined
  }
}

function isSendable(path: string): boolean {
  return path.length <= MAX_PATH_LENGTH && !/[\p{Cc}\\]/u.test(path)
}
