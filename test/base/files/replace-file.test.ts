import { link, lstat, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { restoreSpare, writeAtomically } from '../../../src/base/files/replace-file.ts'
import { writeUserFileAtomically } from '../../../src/base/files/replace-user-file.ts'
import { writeOwnerOnlyFile } from '../../../src/client/login/stored-login.ts'
import { readLockFileSnapshot, writePendingLockEntries } from '../../../src/client/prepare/lock-entries.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { openOutputFileOrStdout } from '../../../src/operator/transfer/output.ts'
import { populateClientConfigDir } from '../../../src/server/startup/client-files.ts'
import { writeRefsFetchTime } from '../../../src/server/upstream/repository/refs-date.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let otherFile: string

beforeEach(async () => {
  temp = await createTempDirectory()
  otherFile = join(temp.path, 'other')
  await writeFile(otherFile, 'theirs')
})
afterEach(() => temp[Symbol.asyncDispose]())

const USER_SUFFIX = '.terramirror.partial'

/** The files whose temporary name another program can predict. */
const WRITES: { name: string; suffix: string; write: (path: string) => Promise<unknown> }[] = [
  { name: 'state.json', suffix: '.partial', write: (path) => writeAtomically(path, 'ours') },
  { name: 'login', suffix: '.partial', write: (path) => writeOwnerOnlyFile(path, 'ours') },
  {
    name: 'export.tar',
    suffix: USER_SUFFIX,
    write: async (path) => (await openOutputFileOrStdout(path))(Readable.from([Buffer.from('ours')])),
  },
  {
    name: '.terraform.lock.hcl',
    suffix: USER_SUFFIX,
    write: async (path) => writePendingLockEntries(await readLockFileSnapshot(path), []),
  },
  {
    name: 'cli.tfrc',
    suffix: USER_SUFFIX,
    async write(path) {
      const config = await loadConfig({ set: [], cwd: temp.path, env: {} })
      await populateClientConfigDir({ ...config, clientConfigDir: dirname(path) })
    },
  },
  { name: 'refs-seen-at', suffix: '.lock', write: (path) => writeRefsFetchTime(dirname(path), 1) },
]

describe.each([
  { kind: 'symbolic', createLink: symlink },
  { kind: 'hard', createLink: link },
])('a $kind link at a temporary name', ({ createLink }) => {
  test.each(WRITES)('does not redirect the write of $name to another file', async ({ name, suffix, write }) => {
    const path = join(temp.path, name)
    await createLink(otherFile, path + suffix)
    await write(path)
    expect(await readFile(otherFile, 'utf8')).toBe('theirs')
    expect((await lstat(path)).isFile()).toBe(true)
    // This shows that the write has used that name.
    expect(await readdir(temp.path)).not.toContain(name + suffix)
  })
})

test("FILE.partial beside a user's file stays, because it may belong to another program", async () => {
  const path = join(temp.path, 'file')
  await writeFile(`${path}.partial`, 'the')
  await writeUserFileAtomically(path, 'theirs')
  expect(await readFile(`${path}.partial`, 'utf8')).toBe('the')
})

test('a spare takes the place of a missing file, but never of an existing one', async () => {
  const path = join(temp.path, 'file')
  for (const text of ['first spare', 'second spare']) {
    await writeFile(`${path}#spare`, text)
    await restoreSpare(path)
    expect(await readFile(path, 'utf8')).toBe('first spare')
  }
})
