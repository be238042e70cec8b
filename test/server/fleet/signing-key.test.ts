import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchProviderPackage } from '../../fixtures/registry-client.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { repetitions } from '../../repetitions.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket, expectAdminSuccess, waitForFinishedJob } from './fleet-client.ts'
import {
  FLEET_SHARED_KEY,
  LINUX_PLATFORM,
  type TestFleet,
  type TestReplica,
  type TestReplicaOptions,
  WIDGET_PROVIDER,
} from './fleet-fixture.ts'

const KEY_OBJECT = 'published/signing-key.json'
const OUTAGE = () => 'reset' as const
const openFleet = useFleetS3Server('memory')

let fleet: TestFleet
let directory: TempSourceDirectory
/** The replica in `directory`, which has created the key and cached an unsigned provider. */
let first: TestReplica
let keyId: string

function startReplica(options: TestReplicaOptions = {}): Promise<TestReplica> {
  const config = { origins: { [REGISTRY_HOST]: { verification: { signatures: 'addIfMissing' } } } }
  return fleet.start({ config, ...options })
}

/** Stops the first replica, and starts it with other settings. */
async function restartFirst(options: TestReplicaOptions = {}): Promise<TestReplica> {
  await first[Symbol.asyncDispose]()
  first = await startReplica({ directory: directory.path, ...options })
  return first
}

/** Fetches all that a client needs to install the provider. Returns the ID of the key that has signed it. */
async function install(replica: TestMirror): Promise<string> {
  const { document, sums, signature, archive } = await fetchProviderPackage(
    replica,
    WIDGET_PROVIDER,
    '1.0.0',
    LINUX_PLATFORM,
  )
  expect([sums.status, signature.status, archive.status]).toEqual([200, 200, 200])
  return document.signing_keys.gpg_public_keys[0].key_id
}

async function findCopy(): Promise<string> {
  const paths = await readdir(first.dataDir, { recursive: true })
  return join(first.dataDir, paths.find((path) => path.includes('fleet-signing-key')) ?? 'missing')
}

const readCopy = async () => await readFile(await findCopy(), 'utf8')

/** The first replica cannot reach the bucket until the test ends its fault. */
async function emptyBucket(): Promise<void> {
  first.link.fault = OUTAGE
  await fleet.emptyBucket()
}

beforeEach(async () => {
  fleet = await openFleet()
  directory = await TempSourceDirectory.create()
  first = await startReplica({ directory: directory.path })
  await cacheWidgetInBucket(fleet, first, '1.0.0', { key: null })
  keyId = await install(first)
})
afterEach(async () => {
  for (const each of [fleet, directory]) await each[Symbol.asyncDispose]()
})

test('a replica that restarts during an outage of the bucket still signs a cached provider', async () => {
  expect(await install(await restartFirst({ fault: OUTAGE }))).toBe(keyId)
})

test('an emptied bucket gets the same key back, so that a new replica signs with it', async () => {
  await emptyBucket()
  first.link.fault = undefined
  await expect.poll(() => fleet.objects()).toContain(KEY_OBJECT)
  expect(await install(await startReplica())).toBe(keyId)
})

test('a replica adopts the key that a new replica has created in an emptied bucket, and keeps it in an outage', async () => {
  const oldCopy = await readCopy()
  await emptyBucket()
  const newKeyId = await install(await startReplica())
  expect(newKeyId).not.toBe(keyId)
  first.link.fault = undefined
  await expect.poll(readCopy).not.toBe(oldCopy)
  expect(await install(first)).toBe(newKeyId)
  expect(await install(await restartFirst({ fault: OUTAGE }))).toBe(newKeyId)
})

test('rotating shared.key keeps the signing key, both in the bucket and in the copy', async () => {
  const [oldKey, newKey] = [FLEET_SHARED_KEY, `new-${FLEET_SHARED_KEY}`]
  for (const key of [
    [oldKey, newKey],
    [newKey, oldKey],
  ]) {
    const before = await readCopy()
    expect(await install(await restartFirst({ shared: { key } }))).toBe(keyId)
    await expect.poll(readCopy).not.toBe(before)
  }
  const { id } = await expectAdminSuccess(first, 'POST /verify', { repair: true })
  expect(await waitForFinishedJob(first, id)).toMatchObject({ succeeded: true })
  const shared = { key: newKey }
  expect(await install(await restartFirst({ shared, fault: OUTAGE }))).toBe(keyId)
  expect(await install(await startReplica({ shared }))).toBe(keyId)
})

type Damage = [name: string, damage: (text: string) => string]

test.each<Damage>([
  ['is not JSON', (text) => text.slice(0, 100)],
  ...repetitions<Damage>(['holds no key', (text) => text.replaceAll('PGP', 'XYZ')]),
])("a copy that %s is replaced with the bucket's key", async (_, damage) => {
  await writeFile(await findCopy(), damage(await readCopy()))
  expect(await install(await restartFirst())).toBe(keyId)
  expect(await install(await restartFirst({ fault: OUTAGE }))).toBe(keyId)
})
