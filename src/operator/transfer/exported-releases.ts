import type { PreviousExportItem } from '../../admin-api/incremental-export.ts'
import { isReleaseTagRef } from '../../terraform/protocol/repository-address.ts'
import type { ScannedExportItem } from './export-scanner.ts'

const ARCHIVE_PLATFORM = /_([a-z0-9]+_[a-z0-9]+)\.zip$/

/** What an export says about a provider's platform, a module version or a release tag. */
interface Content {
  /** Digests or git objects. Two exports agree if they have one in common. */
  readonly ids: readonly string[]
  /** For a module, unless release 1.1 omitted it. */
  readonly followsBranch?: boolean | undefined
  /** For a tag with one ID. A bundle's `object` can be that of an annotated tag, which differs from its `commit`. */
  readonly only?: 'object' | 'commit'
}

/** A mirror that has imported the previous export rejects what has `changed`. */
type Comparison = 'accepted' | 'changed' | 'unknown'

/** The parts of an export that an import does not replace, because the first copy wins. */
export class ExportedReleases {
  /** By `ADDRESS VERSION` or `REPOSITORY`, and then by platform or tag. */
  readonly #contents = new Map<string, Map<string, Content>>()

  add({ item, omitted = [], address, release, bundledRefs = new Map(), releaseCommits }: ScannedExportItem): void {
    for (const each of omitted) {
      if (each.refs === undefined) this.#addVersion(each)
      for (const [ref, commit] of Object.entries(each.refs ?? {}))
        this.#addTag(each.name, ref, { ids: [commit], only: 'commit' })
    }
    for (const [ref, object] of bundledRefs) {
      const commit = releaseCommits?.[ref]
      this.#addTag(address, ref, commit === undefined ? { ids: [object], only: 'object' } : { ids: [object, commit] })
    }
    if (item === undefined || bundledRefs.size > 0) return
    if (release !== undefined) this.#addRelease(item.name.split(' ', 2).join(' '), release)
    this.#addVersion(item)
  }

  /** Names each provider version, module version and repository that has parts with this result. */
  find(result: Comparison, previous: ExportedReleases): { name: string; parts: string[] }[] {
    return [...this.#contents].flatMap(([name, contents]) => {
      const earlier = previous.#contents.get(name)
      const parts = [...contents].filter(([part, content]) => compare(earlier?.get(part), content) === result)
      return parts.length === 0 ? [] : { name, parts: parts.map(([part]) => part).filter(Boolean) }
    })
  }

  #addVersion({ name, digest, tarDigest, followsBranch }: PreviousExportItem): void {
    const [address, version, platform = ''] = name.split(' ')
    // The same files can be compressed differently.
    this.#set(`${address} ${version}`, platform, { ids: [tarDigest ?? digest], followsBranch })
  }

  /** An import compares all checksums of a release, including those of platforms that are not exported. */
  #addRelease(name: string, { files = [], platforms = {} }: NonNullable<ScannedExportItem['release']>): void {
    for (const [platform, archives] of Map.groupBy(files, ({ filename }) => ARCHIVE_PLATFORM.exec(filename)?.[1]))
      if (platform !== undefined) this.#set(name, platform, { ids: archives.map(({ digest }) => digest) })
    for (const [platform, { digest }] of Object.entries(platforms)) this.#set(name, platform, { ids: [digest] })
  }

  #addTag(repository: string, ref: string, content: Content): void {
    if (isReleaseTagRef(ref)) this.#set(repository, ref.slice('refs/tags/'.length), content)
  }

  #set(name: string, part: string, content: Content): void {
    this.#contents.set(name, (this.#contents.get(name) ?? new Map()).set(part, content))
  }
}

function compare(before: Content | undefined, after: Content): Comparison {
  if (before === undefined || (before.followsBranch ?? after.followsBranch)) return 'accepted'
  if (before.ids.some((id) => after.ids.includes(id))) return 'accepted'
  // Only an omitted repository has only commits, and it is omitted because its refs are the same.
  if (before.only === 'object' && after.only === 'commit') return 'accepted'
  return before.only === 'commit' && after.only === 'object' ? 'unknown' : 'changed'
}
