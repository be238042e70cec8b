import { rmSync } from 'node:fs'
import { chmod, mkdir, readFile, writeFile } from 'node:fs/promises'
import { Server } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createCacheDirectory } from '../../src/client/cache-directory.ts'
import { lockDirectory, tryLockDirectory } from '../../src/client/directory-lock.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

test('a lock excludes others even if a competitor removed its first claim as dead', async () => {
  await using temp = await createTempDirectory()
  using listen = vi.spyOn(Server.prototype, 'listen')
  listen.mockImplementationOnce(function (this: Server, path: string) {
    this.listen(path)
    rmSync(path)
    return this
  })
  await using _lock = await lockDirectory(temp.path, AbortSignal.timeout(30_000))
  await using second = await tryLockDirectory(temp.path)
  expect(second).toBeUndefined()
})

test('two commands that start together on a shared volume adopt its items once', async () => {
  await using volume = await createTempDirectory()
  await chmod(volume.path, 0o1777)
  await mkdir(join(volume.path, 'mirror/records'), { recursive: true, mode: 0o700 })
  await writeFile(join(volume.path, 'mirror/records/item.json'), '{}')
  vi.stubEnv('TERRAMIRROR_CACHE_DIR', volume.path)
  onTestFinished(() => void vi.unstubAllEnvs())
  using stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true)

  const [cache] = await Promise.all([createCacheDirectory(), createCacheDirectory()])
  expect(await readFile(join(cache, 'mirror/records/item.json'), 'utf8')).toBe('{}')
  expect(stderr.mock.calls).toEqual([[expect.stringContaining('its items are now in')]])
})
