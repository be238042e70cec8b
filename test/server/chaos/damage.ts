import { chmod, open, readdir, readFile, rm, stat, truncate, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import type { ChaosRun } from './chaos.ts'
import { pickPublishedProvider, pickRandomPlatform } from './choices.ts'
import type { OriginVersionModel } from './origin-model.ts'

export function getBlobPath(dataDir: string, digest: string): string {
  return join(dataDir, 'blobs', 'sha256', digest.slice(0, 2), digest)
}

/** Damages something in the data directory. No request may be pending. */
export async function damageRandomData(chaos: ChaosRun): Promise<void> {
  const { random } = chaos
  const version = random.pickLate([...pickPublishedProvider(chaos).versions.values()])
  const what = random.weighted({ blob: 50, record: 40, trust: 4, lists: 6 })
  if (what === 'blob') await damageBlob(chaos, version)
  else if (what === 'record') await damageRecord(chaos, version)
  else if (what === 'trust') await damageTrust(chaos, version)
  else await loseLists(chaos)
}

async function damageBlob(chaos: ChaosRun, version: OriginVersionModel): Promise<void> {
  const { random, mirror, cacheModel } = chaos
  const platform = pickRandomPlatform(chaos, version)
  const edition = random.pick(version.editions)
  const how = random.pick(['flip a bit', 'cut', 'empty', 'delete'] as const)
  const digest = edition.content.archives.get(platform)?.digest ?? ''
  chaos.log(`damage the blob of ${version.name} ${platform}: ${how}${mirror.running ? '' : ' (mirror down)'}`)
  const file = getBlobPath(mirror.dataDir, digest)
  if (!(await exists(file))) return
  cacheModel.loseBlob(digest)
  chaos.damagedDigests.add(digest)
  if (how === 'flip a bit') await flipBit(file)
  else await damageFile(file, how)
}

async function damageRecord(chaos: ChaosRun, version: OriginVersionModel): Promise<void> {
  const { random, mirror, cacheModel } = chaos
  const record = random.pick(['release', 'pin', 'archive'] as const)
  const platform = pickRandomPlatform(chaos, version)
  const how = random.pick(['cut', 'empty', 'delete'] as const)
  chaos.log(`damage the record of ${version.name}: ${record} ${record === 'archive' ? platform : ''}: ${how}`)
  const name = record === 'archive' ? join('archives', platform) : record
  const file = join(providerDirectory(mirror.dataDir, version), 'versions', version.version, `${name}.json`)
  if (!(await exists(file))) return
  cacheModel.loseRecord(version, record === 'archive' ? { archive: platform } : record, mirror.life)
  await damageFile(file, how)
}

async function damageTrust(chaos: ChaosRun, version: OriginVersionModel): Promise<void> {
  const { mirror, cacheModel } = chaos
  chaos.log(`damage the record of trust in ${version.provider.name}`)
  const file = join(providerDirectory(mirror.dataDir, version), 'trust.json')
  if (!(await exists(file))) return
  cacheModel.loseTrust(version.provider, mirror.life)
  await damageFile(file, 'empty')
}

/** Damages the data that is safe to lose: version lists and discovery documents. */
async function loseLists(chaos: ChaosRun): Promise<void> {
  const { mirror, random } = chaos
  chaos.log('damage all lists')
  chaos.cacheModel.loseList()
  const directory = join(mirror.dataDir, 'metadata')
  const how = random.pick(['cut', 'empty', 'delete'] as const)
  for (const shard of await readdir(directory)) {
    for (const name of await readdir(join(directory, shard))) await damageFile(join(directory, shard, name), how)
  }
}

/** Keeps the size and the modification time. */
async function flipBit(file: string): Promise<void> {
  const { atime, mtime, size } = await stat(file)
  if (size === 0) return
  await chmod(file, 0o644)
  const handle = await open(file, 'r+')
  try {
    const byte = Buffer.alloc(1)
    const position = Math.floor(size / 2)
    await handle.read(byte, 0, 1, position)
    byte.writeUInt8(byte.readUInt8(0) ^ 1, 0)
    await handle.write(byte, 0, 1, position)
  } finally {
    await handle.close()
  }
  await chmod(file, 0o444)
  await utimes(file, atime, mtime)
}

async function damageFile(file: string, how: 'cut' | 'empty' | 'delete'): Promise<void> {
  if (how === 'delete') return rm(file, { force: true })
  await chmod(file, 0o644)
  await truncate(file, how === 'empty' ? 0 : Math.floor((await readFile(file)).length / 2))
}

function providerDirectory(dataDir: string, { provider }: OriginVersionModel): string {
  return join(dataDir, 'records', 'providers', provider.host, provider.namespace, provider.type)
}

async function exists(file: string): Promise<boolean> {
  return stat(file).then(
    (stats) => stats.isFile(),
    () => false,
  )
}
