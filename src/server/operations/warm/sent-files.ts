import { posix } from 'node:path'
import { LRUCache } from 'lru-cache'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import { isNameSharedWithUnits, listDirectoriesAboveUnits } from '../../../terraform/hcl/root-search.ts'
import {
  createInMemorySourceFileSystem,
  getSourceTreeParentPath,
  type SourceFileSystem,
} from '../../../terraform/hcl/source-tree.ts'

const CODE_FILE = /\.(?:tf|tofu|hcl|tfvars)(?:\.json)?$/
const AT_OR_ABOVE_TOP = /^(?:\.\.(?:\/|$))*$/
const MAX_SEARCH_BYTES = 10_000_000
const BYTES_PER_SEARCH = 100

const POST_FILE_REMEDY = 'Post that file too. If it does not exist, use "terramirror warm", which looks for it.'
const LATE_FILE_REMEDY =
  'Only a remote module or unit needs that file, so the command could not know to send it. Make the value constant. Or skip this root, and warm the list from "terramirror exec --record".'

/**
 * The files of a request. One that it lacks is missing if the sender looked for it, and otherwise unknown.
 *
 * Whoever posts code sends all of it, but no data files. The command reads the roots as the mirror does, but fetches no
 * modules. So it has looked for whatever the mirror looks for until `endRootScans`.
 */
export class SentFiles {
  readonly files: SourceFileSystem
  readonly #texts: ReadonlyMap<string, string>
  readonly #isFromCommand: boolean
  readonly #directories = new Set([''])
  /** What the roots did not find. A path that does not fit becomes unknown. */
  readonly #searched = new LRUCache<string, true>({
    maxSize: MAX_SEARCH_BYTES,
    sizeCalculation: (_, path) => BYTES_PER_SEARCH + path.length,
  })
  /** The command also sends an empty text for a file whose existence alone mattered. These are really empty. */
  readonly #opened = new Set<string>()
  readonly #listed = new Set<string>()
  #aboveUnits: ReadonlySet<string> = new Set()
  #isScanningRoots = true

  constructor(texts: ReadonlyMap<string, string>, { isFromCommand }: { isFromCommand: boolean }) {
    this.#texts = texts
    this.#isFromCommand = isFromCommand
    for (const path of texts.keys()) this.#addDirectory(getSourceTreeParentPath(path))
    const { list } = createInMemorySourceFileSystem(texts)
    this.files = {
      list: (directory) => {
        if (this.#directories.has(directory)) this.#listed.add(directory)
        return list(directory)
      },
      read: (path) => this.#read(path),
      exists: (path) => this.has(path) || (this.#wasSearched(path) ? false : undefined),
      unknownFileRemedy: isFromCommand ? LATE_FILE_REMEDY : POST_FILE_REMEDY,
    }
  }

  /** Whether the request shows that a file or directory exists. */
  has(path: string): boolean {
    return this.#texts.has(path) || this.#directories.has(path) || path.endsWith('..')
  }

  /** Marks the point at which the command stopped reading. `generated` has the paths of the units of all stacks. */
  endRootScans(generated: Iterable<string>): void {
    this.#isScanningRoots = false
    this.#aboveUnits = listDirectoriesAboveUnits(generated)
  }

  #addDirectory(path: string): void {
    if (this.#directories.has(path)) return
    this.#directories.add(path)
    if (!path.endsWith('..')) this.#addDirectory(getSourceTreeParentPath(path))
  }

  #wasSearched(path: string): boolean {
    if (!this.#isFromCommand) return CODE_FILE.test(path)
    if (!this.#isScanningRoots) return this.#searched.has(path) || this.#isSharedWithUnits(path)
    this.#searched.set(path, true)
    return true
  }

  #read(path: string): string | undefined {
    const text = this.#texts.get(path)
    if (text !== '' || !this.#isFromCommand) return text
    if (this.#isScanningRoots) this.#opened.add(path)
    const wasOpened = this.#opened.has(path) || this.#isListedConfiguration(path) || this.#isSharedWithUnits(path)
    return wasOpened ? text : undefined
  }

  #isListedConfiguration(path: string): boolean {
    return this.#listed.has(getSourceTreeParentPath(path)) && getTerraformFileKind(posix.basename(path)) !== undefined
  }

  #isSharedWithUnits(path: string): boolean {
    if (!isNameSharedWithUnits(posix.basename(path)) || this.#aboveUnits.size === 0) return false
    const directory = getSourceTreeParentPath(path)
    return this.#aboveUnits.has(directory) || AT_OR_ABOVE_TOP.test(directory)
  }
}
