import { createHash, randomInt } from 'node:crypto'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import { expect, test } from 'vitest'
import { type DataDirectory, openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { RUNS_REPETITIONS } from '../../repetitions.ts'
import { spawnDataDirectoryProcess } from './child-process.ts'
import { createTempDirectory } from './temp-directory.ts'

const MIN_ROUNDS = RUNS_REPETITIONS ? 10 : 4

async function assertIntact(directory: DataDirectory): Promise<number> {
  let blobs = 0
  for await (const { digest, size } of directory.blobs.list()) {
    const bytes = await readFile(join(directory.dataDir, 'blobs', 'sha256', digest.slice(0, 2), digest))
    expect(bytes.length).toBe(size)
    expect(createHash('sha256').update(bytes).digest('hex')).toBe(digest)
    blobs += 1
  }
  for (const name of await directory.records.children(['written'])) {
    const record = await directory.records.get(['written', name])
    expect(record).toMatchObject({ pad: 'x'.repeat(100_000) })
    const evidence = String(Object(record).evidence)
    expect((await directory.blobs.read(evidence))?.length).toBe(3000)
  }
  for (let i = 0; i < 5; i += 1) {
    expect([undefined, true]).toContain(Object(await directory.metadata.get(`key ${i}`)).end)
  }
  return blobs
}

test('after kill -9 at random times, all stored files are complete and temporary files are cleaned up', async () => {
  await using dir = await createTempDirectory()
  const errors: string[] = []
  const log = pino({ level: 'error' }, { write: (line: string) => errors.push(line) })
  const killDelays: number[] = []
  let leftovers = 0
  let blobs = 0
  // On a busy machine, few blobs are written between two kills. So few rounds would show nothing then.
  for (let round = 0; round < MIN_ROUNDS || blobs <= 10 || leftovers === 0; round += 1) {
    const child = await spawnDataDirectoryProcess(dir.path, 'write')
    expect(child.firstLine, `after ${killDelays}`).toBe('open')
    killDelays.push(randomInt(5, 250))
    await delay(killDelays.at(-1))
    await child[Symbol.asyncDispose]()
    leftovers += (await readdir(join(dir.path, 'tmp'))).length
    await using directory = await openDataDirectory({ dataDir: dir.path, log })
    expect(await readdir(join(dir.path, 'tmp'))).toEqual([])
    blobs = await assertIntact(directory)
  }
  expect(errors).toEqual([])
  expect((await stat(join(dir.path, 'format'))).size).toBe(2)
})
