import { posix } from 'node:path'
import { getOrCompute } from '../../base/get-or-compute.ts'
import { type DirectoryLinks, followDirectoryLinks } from '../protocol/directory-links.ts'
import { type LocalModuleCalls, readLocalModuleCalls } from './local-calls.ts'
import { isModuleOrSymbolsFile, isSampleDirectory, type ModulePackageFiles } from './module-check.ts'
import { chargeScan, pauseScan, SCAN_STEPS, ScanBudget, ScanBudgetExceededError } from './scan-budget.ts'
import { getSourceTreeParentPath, isBelowSourceTreePath, joinSourceTreePath } from './source-tree.ts'

/*
 * Clients follow the links in the path of a local call, so `../` in the called module starts at its real directory. In
 * an archive, it starts at the copy that replaces the link. A call is diverted if the two lead to different modules.
 */

/** The files of a package, with a copy in place of each link. */
export interface PackageWithCopies {
  readonly files: ModulePackageFiles
  readonly directoryLinks?: DirectoryLinks | undefined
}

export interface DivertedCallOptions {
  /** The directory that the package's location names. Clients follow no link to get there. */
  readonly subdirectory?: string
  readonly signal?: AbortSignal | undefined
  readonly budget?: ScanBudget
}

/** For the author of a module. */
export const DIVERTED_CALL_REMEDY = 'Remove the link, and call the real directory.'

const TOO_COSTLY = 'checking whether an archive would change the calls in its linked directories takes too much work'

/**
 * Describes a call that is diverted, or that may be, in a sentence without its period. Reads only the copies, unless
 * it finds such a call in a sample.
 * @throws any error from reading a file, or the signal's abort reason
 */
export async function describeDivertedCall(
  { files, directoryLinks }: PackageWithCopies,
  { subdirectory, signal, budget = new ScanBudget() }: DivertedCallOptions = {},
): Promise<string | undefined> {
  if (directoryLinks === undefined || directoryLinks.size === 0) return undefined
  const finder = new DivertedCallFinder(files, directoryLinks, signal)
  try {
    return await budget.run(() => finder.find(subdirectory))
  } catch (error) {
    if (!(error instanceof ScanBudgetExceededError)) throw error
    return TOO_COSTLY
  }
}

/** `describeDivertedCall` for the author of a module: no sentence, or one with its remedy. */
export async function listDivertedCallErrors(module: PackageWithCopies, signal?: AbortSignal): Promise<string[]> {
  const description = await describeDivertedCall(module, { signal })
  if (description === undefined) return []
  return [`The module cannot be served as an archive: ${description}. ${DIVERTED_CALL_REMEDY}`]
}

class DivertedCallFinder {
  /** The configuration files of each directory that has any. */
  readonly #modules: ReadonlyMap<string, ModulePackageFiles>
  readonly #links: DirectoryLinks
  readonly #signal: AbortSignal | undefined
  readonly #callsByOriginal = new Map<string, Promise<LocalModuleCalls>>()

  constructor(files: ModulePackageFiles, links: DirectoryLinks, signal: AbortSignal | undefined) {
    const configuration = [...files].filter(([path]) => isModuleOrSymbolsFile(path))
    const byDirectory = Map.groupBy(configuration, ([path]) => getSourceTreeParentPath(path))
    this.#modules = new Map(Array.from(byDirectory, ([directory, own]) => [directory, new Map(own)]))
    this.#links = links
    this.#signal = signal
  }

  async find(subdirectory: string | undefined): Promise<string | undefined> {
    let used: ReadonlySet<string> | undefined
    for (const copy of this.#modules.keys()) {
      if (followDirectoryLinks(this.#links, copy) === copy || copy === subdirectory) continue
      const description = await this.#checkCopy(copy, await this.#readCalls(copy))
      if (description === undefined) continue
      if (!isSampleDirectory(copy)) return description
      // Examples often link to the modules, which must not make the whole package fail.
      used ??= await this.#listUsedModules(subdirectory)
      if (used.has(copy)) return description
    }
    return undefined
  }

  /** The modules outside of samples, and all that they may call. */
  async #listUsedModules(subdirectory: string | undefined): Promise<ReadonlySet<string>> {
    const all = [...this.#modules.keys()]
    const used = new Set(all.filter((path) => path === subdirectory || !isSampleDirectory(path)))
    for (const path of used) {
      const { sources, unknown } = await this.#readCalls(path)
      if (unknown.length > 0) return new Set(all)
      for (const source of sources) {
        chargeScan(SCAN_STEPS.location + (path.length + source.length) * SCAN_STEPS.character)
        const called = joinSourceTreePath(path, source)
        if (this.#modules.has(called)) used.add(called)
      }
      await pauseScan({ signal: this.#signal })
    }
    return used
  }

  /** All copies of a directory have the same calls, so only one is read. */
  #readCalls(path: string): Promise<LocalModuleCalls> {
    const read = () => readLocalModuleCalls(path, this.#modules.get(path) ?? new Map(), this.#signal)
    return getOrCompute(this.#callsByOriginal, followDirectoryLinks(this.#links, path), read)
  }

  async #checkCopy(copy: string, calls: LocalModuleCalls): Promise<string | undefined> {
    const subject = `${quote(copy)} is a linked directory`
    await pauseScan({ signal: this.#signal })
    for (const source of calls.sources) {
      const diversion = this.#findDiversion(copy, source)
      if (diversion === undefined) continue
      const [reached, intended] = [diversion.reached, diversion.intended].map((path) => quote(path || '.'))
      return `${subject}, so in an archive its call of ${quote(source)} would reach ${reached} instead of ${intended}`
    }
    const [unknown] = calls.unknown
    if (unknown === undefined || !(await this.#canDivert(copy))) return undefined
    const location = `${quote(posix.basename(unknown.file))} at line ${unknown.line}`
    return `${subject}, so in an archive a call may reach another module: ${location} ${unknown.reason}`
  }

  /** True if any source would be diverted. */
  async #canDivert(copy: string): Promise<boolean> {
    let upward = ''
    for (let above = copy; above !== ''; ) {
      above = getSourceTreeParentPath(above)
      upward += '../'
      for (const module of this.#modules.keys()) {
        chargeScan(module.length * SCAN_STEPS.character)
        if (!isBelowSourceTreePath(above, `${module}/`)) continue
        if (this.#findDiversion(copy, upward + module.slice(above.length)) !== undefined) return true
        await pauseScan({ signal: this.#signal })
      }
    }
    return false
  }

  /**
   * If the archive has no module there, the client reports that. If the checkout has none, the directory works only as
   * a `//subdirectory`, whose calls start at the link in a checkout too.
   */
  #findDiversion(copy: string, source: string): { reached: string; intended: string } | undefined {
    chargeScan(SCAN_STEPS.location + (copy.length + source.length) * SCAN_STEPS.character)
    const realPath = (path: string) => followDirectoryLinks(this.#links, path)
    const reached = joinSourceTreePath(copy, source)
    const intended = realPath(joinSourceTreePath(realPath(copy), source))
    const bothExist = this.#modules.has(reached) && this.#modules.has(intended)
    return bothExist && realPath(reached) !== intended ? { reached, intended } : undefined
  }
}

function quote(path: string): string {
  return JSON.stringify(path.slice(0, 120))
}
