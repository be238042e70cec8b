import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { packTar } from '../../../src/base/files/tar.ts'
import {
  InHouseDirectoryReleaseStore,
  type InHouseDirectoryReleaseStoreParts,
} from '../../../src/server/in-house/directory-release-store.ts'
import { InHouseDirectory } from '../../../src/server/in-house/in-house-directory.ts'
import { type PublisherParts, validateAndPublish } from '../../../src/server/in-house/publisher.ts'
import { DiskTempWorkspaceFactory } from '../../../src/server/store/disk/workspaces.ts'
import { parseFullItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { neverAbortedSignal, parseTestModuleId } from '../cache/inventory/inventory-fixture.ts'
import { describeError } from '../mirror/in-memory-mirrors.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { buildExecutableZip, IN_HOUSE_PROVIDER, writeFileTree } from './in-house-fixture.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let root: string

beforeEach(async () => {
  temp = await createTempDirectory()
  root = join(temp.path, 'origin')
  await mkdir(root)
})
afterEach(() => temp[Symbol.asyncDispose]())

async function publish(content: string): Promise<boolean> {
  const directory = new InHouseDirectory(root, () => undefined)
  const parts = stubOf<InHouseDirectoryReleaseStoreParts>({ directory, dataDir: temp.path })
  const archive = join(temp.path, 'upload.tar.gz')
  await writeFile(archive, content)
  const { address, version } = parseTestModuleId('acme/net/aws 1.0.0')
  return await new InHouseDirectoryReleaseStore(parts).addModule(address, version, archive)
}

test('a publish does not replace a module that another mirror has just added', async () => {
  expect([await publish('first'), await publish('second')]).toEqual([true, false])
  expect(await readFile(join(root, 'modules/acme/net/aws/1.0.0.tar.gz'), 'utf8')).toBe('first')
})

test.each(['modules', '.publishing'])(
  "a link named %s does not lead a publish out of the origin's directory",
  async (name) => {
    const outside = join(temp.path, 'outside')
    await mkdir(outside)
    await symlink(outside, join(root, name))
    await expect(publish('module')).rejects.toThrow('is a link to something outside')
    expect(await readdir(outside)).toEqual([])
  },
)

describe('a provider', () => {
  const ZIP_NAME = 'terraform-provider-tool_1.0.0_linux_amd64.zip'
  const buildZip = (program: string, others = {}) =>
    buildExecutableZip({ 'terraform-provider-tool': program, ...others })

  function openStore(path = root): InHouseDirectoryReleaseStore {
    const directory = new InHouseDirectory(path, () => undefined)
    return new InHouseDirectoryReleaseStore(stubOf({ directory, dataDir: temp.path, needsSignature: false }))
  }

  /** `meanwhile` runs after the publisher has found the version missing. */
  function upload(
    zip: Buffer,
    parts: Partial<PublisherParts> = {},
    meanwhile = async (): Promise<unknown> => undefined,
  ) {
    const body = packTar([{ name: ZIP_NAME, size: zip.length, mode: 0o644, content: [zip] }])
    const findInstalled = () => meanwhile().then(() => new Map())
    const item = { ...parseFullItemAddress(IN_HOUSE_PROVIDER), version: undefined }
    return validateAndPublish(
      { item, body, force: true, findInstalled, signal: neverAbortedSignal },
      stubOf({
        store: openStore(),
        bucket: undefined,
        keys: undefined,
        limits: { downloadBytes: 1_000 },
        workspaces: new DiskTempWorkspaceFactory(temp.path),
        ...parts,
      }),
    ).then(({ outcome }) => outcome, describeError)
  }

  test('is not published if its zip is not safe to unpack, even with --force', async () => {
    expect(await upload(buildZip('ours', { '../escape': '' }))).toMatch(/^REQUEST_INVALID.*incomplete or unsafe/)
    expect(await upload(buildZip('ours'))).toBe('published')
  })

  test.each([
    ['the same', 'ours', /^unchanged/],
    ['different', 'theirs', /^VERSION_EXISTS/],
  ])('that another mirror has just published with %s files is not published again', async (_, program, outcome) => {
    const publishTheirs = () => writeFileTree(join(root, IN_HOUSE_PROVIDER, '1.0.0'), { [ZIP_NAME]: buildZip(program) })
    expect(await upload(buildZip('ours'), {}, publishTheirs)).toMatch(outcome)
  })

  test("that only one replica's directory has is still published to the other replicas", async () => {
    const zip = buildZip('ours')
    expect([await upload(zip), await upload(zip)]).toEqual(['published', 'unchanged'])
    const bucket = openStore(await writeFileTree(join(temp.path, 'bucket'), {}))
    const store = openStore()
    store.addProvider = (...release) => bucket.addProvider(...release)
    expect([await upload(zip, { store, bucket }), await upload(zip, { store, bucket })]).toEqual([
      'published',
      'unchanged',
    ])
  })
})
