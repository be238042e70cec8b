import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { measureQuarantine, pruneQuarantine } from '../../../src/server/store/disk/quarantine.ts'
import { plantForeignFiles } from '../../fixtures/foreign-files.ts'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-quarantine-'))
})
afterEach(() => rm(directory, { recursive: true, force: true }))

/** Writes files one at a time, so that their order is known. Every other file goes into `records/`. */
async function fill(...sizes: number[]): Promise<void> {
  await mkdir(join(directory, 'records'))
  for (const [index, size] of sizes.entries()) {
    await writeFile(
      join(directory, index % 2 === 0 ? String(index).repeat(64) : `records/${index}.json`),
      Buffer.alloc(size),
    )
    await delay(15)
  }
}

async function left(): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true })
  return entries
    .filter((entry) => entry.isFile())
    .map(({ name }) => name.charAt(0))
    .sort()
}

it('pruning the quarantine keeps all files if they are within the limits', async () => {
  await fill(10, 10)
  await pruneQuarantine(directory, { maxFiles: 2, maxBytes: 20 })
  expect(await left()).toEqual(['0', '1'])
})

it('pruning the quarantine deletes the oldest files beyond the count or size limit', async () => {
  await fill(10, 10, 10, 10)
  await pruneQuarantine(directory, { maxFiles: 3, maxBytes: 1_000 })
  expect(await left()).toEqual(['1', '2', '3'])
  await pruneQuarantine(directory, { maxFiles: 3, maxBytes: 20 })
  expect(await left()).toEqual(['2', '3'])
})

it('pruning the quarantine always keeps the newest file, and tolerates a missing directory', async () => {
  await fill(1, 100)
  await pruneQuarantine(directory, { maxFiles: 10, maxBytes: 50 })
  expect(await left()).toEqual(['1'])
  await pruneQuarantine(join(directory, 'nowhere'))
})

it('the quarantine neither counts nor deletes the files of other programs', async () => {
  const foreign = await plantForeignFiles(directory, ['invoice.pdf', 'mail/1.json', `mail/${'a'.repeat(64)}`])
  await fill(10, 10)
  expect(await measureQuarantine(directory)).toEqual({ files: 2, bytes: 20 })
  await pruneQuarantine(directory, { maxFiles: 1 })
  expect(await foreign.findHarmed()).toEqual([])
})
