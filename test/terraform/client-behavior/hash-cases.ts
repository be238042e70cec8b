import { expect } from 'vitest'
import type { HashCaseCheck } from './recorded-case-check.ts'
import { getRecordedCaseZip, type RecordedHashCase, readRecordedClientBehavior } from './recorded-cases.ts'
import { computeZhHash, DEFAULT_TEST_PLATFORM, type ValidatingMirrorSetup } from './validating-setup.ts'

/** The origin publishes the same zips that the cases were recorded with. */

/** Cases about `hashes` in `VERSION.json`. */
export const HASH_CASE_CHECKS: readonly HashCaseCheck[] = [
  {
    name: 'nohashes',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'VERSION.json has hashes even if the origin declares none',
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, undefined),
  },
  {
    name: 'emptyhashes',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'VERSION.json has hashes even if the origin declares an empty list',
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, []),
  },
  {
    name: 'h1',
    client: 'installs',
    stance: 'avoided',
    guarantee: "the origin's h1 hash is listed after the zh hash from the signed checksums",
    check: (setup, recorded) =>
      expectCorrectHashes(setup, recorded, recorded.mirror_hashes, recorded.mirror_hashes ?? []),
  },
  {
    name: 'zh',
    client: 'installs',
    stance: 'ours',
    guarantee: 'only the zh hash is listed before the archive is cached, and it stays first afterward',
    check: async (setup, recorded) => {
      const listed = await expectCorrectHashes(setup, recorded, undefined)
      expect(listed.before).toEqual(recorded.mirror_hashes)
    },
  },
  {
    name: 'both',
    client: 'installs',
    stance: 'ours',
    guarantee: 'the zh and h1 hashes are both listed once the archive is cached, zh first',
    check: async (setup, recorded) => {
      const listed = await expectCorrectHashes(setup, recorded, undefined)
      expect(listed.after.toSorted()).toEqual(recorded.mirror_hashes?.toSorted())
    },
  },
  {
    name: 'badh1',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'a wrong h1 hash from the origin follows the zh hash, and is dropped once the archive is cached',
    check: (setup, recorded) =>
      expectCorrectHashes(setup, recorded, recorded.mirror_hashes, recorded.mirror_hashes ?? []),
  },
  {
    name: 'badh1_goodzh',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'a wrong h1 hash that comes with the correct zh hash is dropped once the archive is cached',
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, recorded.mirror_hashes, h1Of(recorded)),
  },
  {
    name: 'goodh1_badzh',
    client: 'installs',
    stance: 'avoided',
    guarantee: "all of the origin's unsigned hashes are dropped if one contradicts the signed checksums",
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, recorded.mirror_hashes),
  },
  {
    name: 'unknownscheme',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'hashes with an unknown scheme are not forwarded',
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, recorded.mirror_hashes),
  },
  {
    name: 'noscheme',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'hashes without a scheme are not forwarded',
    check: (setup, recorded) => expectCorrectHashes(setup, recorded, recorded.mirror_hashes),
  },
  {
    name: 'withdir_files',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'for a zip with directories, the files-only h1 hash is never the only hash',
    check: expectBothContentHashes,
  },
  {
    name: 'withdir_all',
    client: 'installs',
    stance: 'ours',
    guarantee: 'for a zip with directories, the h1 hash over all entries is listed',
    check: expectBothContentHashes,
  },
  {
    name: 'withdir_both',
    client: 'installs',
    stance: 'ours',
    guarantee: 'a zip with directories is listed with exactly its zh hash and both h1 hashes',
    check: async (setup, recorded) => {
      const listed = await expectBothContentHashes(setup, recorded)
      expect(listed.slice(1).toSorted()).toEqual(recorded.mirror_hashes?.toSorted())
    },
  },
  {
    name: 'withdir_zh',
    client: 'installs',
    stance: 'ours',
    guarantee: 'a zip with directories is listed with only its zh hash before it is cached',
    check: async (setup, recorded) => {
      const { before } = await expectCorrectHashes(setup, recorded, undefined)
      expect(before).toEqual(recorded.mirror_hashes)
    },
  },
  {
    name: 'withdir_lockfiles_nohash',
    client: 'fails',
    stance: 'client',
    guarantee: "the served zip matches a lock file's files-only h1 hash, although the client rejects it",
    check: expectLockedHashListed,
  },
  {
    name: 'withdir_lockfiles_zh',
    client: 'fails',
    stance: 'client',
    guarantee: 'the served zip matches a files-only h1 hash that the client rejects despite a correct zh',
    check: expectLockedHashListed,
  },
  {
    name: 'withdir_lockzh',
    client: 'installs',
    stance: 'ours',
    guarantee: "the served zip matches a lock file with the origin's zh hash",
    check: expectLockedHashListed,
  },
  {
    name: 'withdir_lockall',
    client: 'installs',
    stance: 'ours',
    guarantee: 'the served zip matches a lock file with the h1 hash over all entries',
    check: expectLockedHashListed,
  },
  {
    name: 'order',
    client: 'installs',
    stance: 'ours',
    guarantee: 'the h1 hash of a zip with unusual file names matches the recorded hash',
    check: async (setup, recorded) => {
      const { after } = await expectCorrectHashes(setup, recorded, undefined)
      expect(after.slice(1)).toEqual(recorded.mirror_hashes)
    },
  },
]

interface ListedHashes {
  /** Before the mirror has cached the archive. */
  readonly before: readonly string[]
  /** After the mirror has cached and hashed the archive. */
  readonly after: readonly string[]
}

/**
 * Publishes the zip of the case with `declared` as OpenTofu's unsigned hashes. The mirror must list the zh and
 * `forwarded` before the download, and the zh and the computed h1 afterward.
 */
async function expectCorrectHashes(
  setup: ValidatingMirrorSetup,
  recorded: RecordedHashCase,
  declared: readonly string[] | null | undefined,
  forwarded: readonly string[] = [],
): Promise<ListedHashes> {
  const provider = `hashes/${recorded.case}`
  const release = await setup.publish({
    provider,
    platforms: [DEFAULT_TEST_PLATFORM],
    archive: () => getRecordedCaseZip(recorded.archive),
    document: (document) => ({
      ...document,
      ...(declared === undefined ? {} : { packages: { [DEFAULT_TEST_PLATFORM]: { hashes: declared } } }),
    }),
  })
  const published = await release.package(DEFAULT_TEST_PLATFORM).bytes()
  const before = await listedHashes(setup, provider)
  expect(before).toEqual([computeZhHash(published), ...forwarded])
  expect((await setup.install(provider)).body.equals(published)).toBe(true)
  const after = [computeZhHash(published), ...contentHashes(recorded.archive)]
  await expect.poll(() => listedHashes(setup, provider)).toEqual(after)
  return { before, after }
}

/** The h1 hashes of a zip, from the cases that list only h1: over all entries, then over files if that differs. */
function contentHashes(archive: string): string[] {
  const h1OnlyCases = ['h1', 'order', 'withdir_all', 'withdir_files']
  const cases = readRecordedClientBehavior().hashCases.filter(
    (each) => each.archive === archive && h1OnlyCases.includes(each.case),
  )
  const inOrder = cases.toSorted((a, b) => (a.case < b.case ? -1 : 1))
  return inOrder.flatMap(({ mirror_hashes }) => mirror_hashes ?? [])
}

async function expectBothContentHashes(
  setup: ValidatingMirrorSetup,
  recorded: RecordedHashCase,
): Promise<readonly string[]> {
  const { before, after } = await expectCorrectHashes(setup, recorded, undefined)
  expect(before).toHaveLength(1)
  expect(after).toHaveLength(3)
  expect(after).toEqual(expect.arrayContaining([...(recorded.mirror_hashes ?? [])]))
  return after
}

async function expectLockedHashListed(setup: ValidatingMirrorSetup, recorded: RecordedHashCase): Promise<void> {
  const { after } = await expectCorrectHashes(setup, recorded, undefined)
  expect(recorded.preexisting_lock_hashes).toHaveLength(1)
  expect(after).toEqual(expect.arrayContaining([...recorded.preexisting_lock_hashes]))
}

async function listedHashes(setup: ValidatingMirrorSetup, provider: string): Promise<readonly string[]> {
  return (await setup.packages(provider))[DEFAULT_TEST_PLATFORM]?.hashes ?? []
}

function h1Of({ mirror_hashes }: RecordedHashCase): string[] {
  return (mirror_hashes ?? []).filter((hash) => hash.startsWith('h1:'))
}
