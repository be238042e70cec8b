import { execFileSync } from 'node:child_process'
import { mkdtempDisposable, readdir, readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { openOutputFileOrStdout } from '../../../src/operator/transfer/output.ts'

let tempDir: Awaited<ReturnType<typeof mkdtempDisposable>>

beforeEach(async () => {
  tempDir = await mkdtempDisposable(join(tmpdir(), 'test-output-'))
})
afterEach(() => tempDir.remove())

async function* chunks(...texts: string[]): AsyncGenerator<Uint8Array> {
  for (const text of texts) yield Buffer.from(text)
}

async function* broken(): AsyncGenerator<Uint8Array> {
  yield Buffer.from('half')
  throw new Error('the connection broke')
}

test('an output file is replaced atomically, and stays unchanged if the transfer fails', async () => {
  const path = join(tempDir.path, 'out')
  await (await openOutputFileOrStdout(path))(chunks('one, ', 'two'))
  expect(await readFile(path, 'utf8')).toBe('one, two')
  await expect((await openOutputFileOrStdout(path))(broken())).rejects.toThrow('the connection broke')
  expect(await readFile(path, 'utf8')).toBe('one, two')
  expect(await readdir(tempDir.path)).toEqual(['out'])
})

test('output to a symlink writes its target, and keeps the link', async () => {
  const [path, link] = ['real', 'link'].map((name) => join(tempDir.path, name))
  await writeFile(String(path), 'before')
  await symlink('real', String(link))
  await (await openOutputFileOrStdout(String(link)))(chunks('now'))
  expect(await readFile(String(path), 'utf8')).toBe('now')
  expect((await readdir(tempDir.path, { withFileTypes: true })).filter((entry) => entry.isSymbolicLink())).toHaveLength(
    1,
  )
})

test('output to a named pipe is written into the pipe, without replacing it', async () => {
  const path = join(tempDir.path, 'pipe')
  execFileSync('mkfifo', [path])
  const reading = readFile(path, 'utf8')
  await (await openOutputFileOrStdout(path))(chunks('through'))
  expect(await reading).toBe('through')
  expect((await stat(path)).isFIFO()).toBe(true)
})

test('a directory is rejected as an output file', async () => {
  await expect(openOutputFileOrStdout(tempDir.path)).rejects.toThrow('is a directory')
})
