import { mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createDirectoryLockHolder, type LockHolder } from '../../src/base/files/lock-holder.ts'
import { readListenOverrides } from '../../src/command-line/listen-overrides.ts'

const serve = { configFile: '/etc/config.yaml', listenOverrides: ['listen.port=9000'] }

async function readFromLock(changes: Partial<LockHolder>): Promise<string[]> {
  const dataDir = await mkdtemp('data')
  const holder = await createDirectoryLockHolder('theirs', dataDir)
  await writeFile(join(dataDir, 'lock'), JSON.stringify({ ...holder, serve, ...changes }))
  return readListenOverrides(dataDir, serve.configFile)
}

test('healthcheck takes the listen settings from the lock of a running or killed mirror', async () => {
  expect(await readFromLock({})).toEqual(serve.listenOverrides)
  expect(await readFromLock({ processStart: '1' })).toEqual(serve.listenOverrides)
})

test.each<[string, Partial<LockHolder>]>([
  ['another container', { hostname: 'other' }],
  ['a directory that was copied', { folder: '1:1' }],
  ['a mirror with another configuration file', { serve: { ...serve, configFile: '/other.yaml' } }],
  ['an older release', { serve: undefined }],
])('healthcheck ignores the lock of %s', async (_, changes) => {
  expect(await readFromLock(changes)).toEqual([])
})
