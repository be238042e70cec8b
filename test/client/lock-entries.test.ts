import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { addMissingLockFileHashes } from '../../src/client/lock/complete-lock-file.ts'
import type { ProviderHashFetcher } from '../../src/client/lock/provider-hash-fetcher.ts'
import {
  createLockFileEntry,
  LOCK_FILE_PLACEHOLDER_HASH,
  readLockFileSnapshot,
  writePendingLockEntries,
} from '../../src/client/prepare/lock-entries.ts'
import { rewriteLockFile } from '../../src/client/rewrite-lock-file.ts'
import { formatLockFile } from '../../src/terraform/hcl/lock-file-format.ts'
import { parseProviderAddressText } from '../../src/terraform/protocol/provider-address.ts'
import type { Version } from '../../src/terraform/protocol/versions/version.ts'
import { stubOf } from '../fixtures/stub.ts'

const directory = await mkdtemp(join(tmpdir(), 'lock-entries-'))
afterAll(() => rm(directory, { recursive: true }))

/** From `NAME VERSION HASH…`. */
function entryOf(text: string) {
  const [name, version, ...hashes] = text.split(' ')
  return { ...createLockFileEntry(parseProviderAddressText(`example.com/acme/${name}`), version as Version), hashes }
}

const fileOf = (...entries: string[]): string => formatLockFile(entries.map(entryOf), 'terraform')
const COMMENTED = `# A comment.\n${fileOf('a 1.0.0 h1:one')}`

test.each([
  { client: 'fails without a lock file', before: undefined, written: undefined, after: undefined },
  { client: 'fails', before: COMMENTED, written: undefined, after: COMMENTED },
  { client: 'needs no provider', before: undefined, written: fileOf(), after: undefined },
  { client: 'does not need the entry', before: COMMENTED, written: fileOf('a 1.0.0 h1:one'), after: COMMENTED },
  {
    client: 'adopts the entry',
    before: COMMENTED,
    written: fileOf('a 1.0.0 h1:one', 'b 2.0.0 h1:two'),
    after: fileOf('a 1.0.0 h1:one', 'b 2.0.0 h1:two'),
  },
  {
    client: 'copies the entry without installing the provider',
    before: COMMENTED,
    written: fileOf(`b 2.0.0 h1:two ${LOCK_FILE_PLACEHOLDER_HASH}`, 'c 3.0.0 h1:three'),
    after: fileOf('c 3.0.0 h1:three'),
  },
])('the lock file is the same as without exec if the client $client', async ({ client, before, written, after }) => {
  const path = join(directory, client)
  if (before !== undefined) await writeFile(path, before)
  const revertEntries = await writePendingLockEntries(await readLockFileSnapshot(path), [entryOf('b 2.0.0 h1:two')])
  expect(await readFile(path, 'utf8')).toContain('h1:two')
  if (written !== undefined) await writeFile(path, written)
  expect(await revertEntries(false)).toBe(true)
  expect((await readLockFileSnapshot(path)).text).toBe(after)
})

test.each([
  { change: 'edited', before: COMMENTED },
  { change: 'created', before: undefined },
])('a lock file that is $change during the downloads of an init is left as it is', async ({ change, before }) => {
  const path = join(directory, change)
  if (before !== undefined) await writeFile(path, before)
  const snapshot = await readLockFileSnapshot(path)
  const theirs = fileOf('c 3.0.0 h1:three')
  await writeFile(path, theirs)
  await expect(writePendingLockEntries(snapshot, [entryOf('b 2.0.0 h1:two')])).rejects.toThrow('has changed')
  expect(await readFile(path, 'utf8')).toBe(theirs)
})

test('lock leaves a file that is edited while the mirror computes its hashes', async () => {
  const path = join(directory, 'completed')
  const complete = async (meanwhile: () => unknown) => {
    await writeFile(path, fileOf('a 1.0.0'))
    const fetcher = stubOf<ProviderHashFetcher>({
      async get() {
        await meanwhile()
        return { h1: 'h1:one', zh: [] }
      },
    })
    const options = { platforms: ['linux_amd64'], skipUnavailable: false, verifyAll: false, check: false }
    return await addMissingLockFileHashes(path, fetcher, options)
  }
  expect(await complete(() => undefined)).toMatchObject({ status: 'updated' })
  expect(await complete(() => writeFile(path, COMMENTED))).toMatchObject({
    status: 'failed',
    errors: [expect.stringContaining('was changed in the meantime')],
  })
  expect(await readFile(path, 'utf8')).toBe(COMMENTED)
})

test('a rewrite of a lock file removes what a killed one left, but not the file of a running one', async () => {
  const path = join(directory, 'rewritten')
  const getPartialPath = () => join(directory, `.terramirror-${crypto.randomUUID()}.partial`)
  const [killed, running] = [getPartialPath(), getPartialPath()]
  for (const file of [path, killed, running]) await writeFile(file, '')
  await utimes(killed, 0, 0)
  await rewriteLockFile(path, COMMENTED)
  expect([await readFile(path, 'utf8'), existsSync(killed), existsSync(running)]).toEqual([COMMENTED, false, true])
})
