import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, rm, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as yieldToOthers } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { lockDirectory, tryLockDirectory } from '../../src/client/directory-lock.ts'
import { prefers } from '../prerequisites.ts'

const CONTAINER = ['unshare', '--pid', '--net', '--kill-child', '--mount-proc']
const hasContainers = prefers('PID namespaces', spawnSync('env', [...CONTAINER, 'true']).status === 0)
/** As on macOS. */
const WITHOUT_PROC = ['unshare', '--mount', 'sh', '-c', 'mount -t tmpfs none /proc/$$/fd && exec "$@"', 'sh']
const MODULE = new URL('../../src/client/directory-lock.ts', import.meta.url)
const longTimeout = (): AbortSignal => AbortSignal.timeout(30_000)

describe('lockDirectory', () => {
  let root: string
  let directory: string

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'lock-'))
    directory = join(root, 'longer than the path of a socket may be '.repeat(4))
  })
  afterEach(() => rm(root, { recursive: true }))

  /** The process ends when its standard input does. */
  async function startHolder(prefix: readonly string[] = []) {
    const script = `await (await import("${MODULE}")).lockDirectory(process.argv[1], new AbortController().signal)
      console.log('locked'); process.stdin.resume()`
    const child = spawn('env', [...prefix, process.execPath, '--eval', script, directory])
    await once(child.stdout, 'data')
    return child
  }

  async function isFree(path = directory): Promise<boolean> {
    await using lock = await tryLockDirectory(path)
    return lock !== undefined
  }

  test('grants the lock to one caller at a time, and leaves no files behind', async () => {
    let inside = 0
    const enter = async (): Promise<number> => {
      await using _lock = await lockDirectory(directory, longTimeout())
      inside++
      await readdir(root).then(yieldToOthers)
      return inside--
    }
    expect(await Promise.all(Array.from({ length: 20 }, enter))).toEqual(Array(20).fill(1))
    expect(await readdir(directory)).toEqual([])
  })

  test('a suspended process keeps the lock until it is killed', async () => {
    using holder = await startHolder()
    holder.kill('SIGSTOP')
    await expect(lockDirectory(directory, AbortSignal.abort())).rejects.toMatchObject({ name: 'AbortError' })
    holder.kill('SIGKILL')
    await once(holder, 'exit')
    expect(await isFree()).toBe(true)
    expect(await readdir(directory)).toEqual([])
  })

  test.runIf(hasContainers).each([
    ['in another container', CONTAINER],
    ['without /proc', WITHOUT_PROC],
  ])('a process %s keeps the lock until it ends', async (_, prefix) => {
    using holder = await startHolder(prefix)
    expect(await readdir(directory)).toEqual([expect.stringMatching(/\.sock$/)])
    expect(await isFree()).toBe(false)
    const waiting = lockDirectory(directory, longTimeout())
    holder.stdin.end()
    await using _lock = await waiting
    expect(await isFree()).toBe(false)
  })

  test('does not lock a copy of the directory', async () => {
    await using _lock = await lockDirectory(directory, longTimeout())
    execFileSync('cp', ['-a', directory, join(root, 'copy')])
    expect(await isFree(join(root, 'copy'))).toBe(true)
    expect(await isFree()).toBe(false)
  })

  test('a process on another machine keeps the lock until its heartbeat stops', async () => {
    const claim = join(directory, `lock-00000000-${'0'.repeat(16)}.sock`)
    await mkdir(directory)
    await writeFile(claim, '')
    expect(await isFree()).toBe(false)
    await utimes(claim, new Date(0), new Date(Date.now() - 60_000))
    expect(await isFree()).toBe(true)
  })
})
