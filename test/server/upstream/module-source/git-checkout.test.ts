import { readdir, readFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { findPrograms } from '../../../clients.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { createRecordingLog } from '../../mirror/parts-fixture.ts'
import { GIT_FETCHER_LIMITS, openGitModule } from './git-fetcher-fixture.ts'

const [git = 'git'] = findPrograms('git')
const TEXT = 'one $Id$ $Format:%H$\ntwo é\n'
const SMALL_LIMITS = { ...GIT_FETCHER_LIMITS, unpackedBytes: 1_000 }

async function createRepository(files: Record<string, string>, attributes?: string): Promise<TestGitRepository> {
  const repository = await TestGitRepository.create()
  onTestFinished(() => repository[Symbol.asyncDispose]())
  await repository.commit(files)
  if (attributes !== undefined) await commitAttributes(repository, attributes)
  return repository
}

/** Bypasses the working tree, so that the attributes do not change the other files on their way in. */
async function commitAttributes(repository: TestGitRepository, attributes: string): Promise<void> {
  await repository.directory.write({ '.git/attributes': attributes })
  const blob = repository.git('hash-object', '-w', '--no-filters', '.git/attributes')
  repository.git('update-index', '--add', '--cacheinfo', `100644,${blob},.gitattributes`)
  const commit = repository.git('commit-tree', '-m', 'attributes', '-p', 'HEAD', repository.git('write-tree'))
  repository.git('update-ref', 'HEAD', commit)
}

async function createDirectory(): Promise<TempSourceDirectory> {
  const directory = await TempSourceDirectory.create()
  onTestFinished(() => directory[Symbol.asyncDispose]())
  return directory
}

async function checkOut(
  repository: TestGitRepository,
  options: Parameters<typeof openGitModule>[2] = {},
): Promise<Record<string, string>> {
  const work = await createDirectory()
  try {
    await using tree = await openGitModule(repository.source(), work.path, options)
    const found: Record<string, string> = {}
    for (const [path, file] of ((await tree.checkOut?.()) ?? tree).files) {
      const bytes = await buffer(file.read())
      expect(bytes.length, path).toBe(file.size)
      found[path] = bytes.toString('latin1')
    }
    return found
  } finally {
    expect(await readdir(work.path)).toEqual([])
  }
}

/** Runs `script` before each git command that has `command` among its arguments. */
async function runBeforeGit(command: string, script: string): Promise<void> {
  const bin = await createDirectory()
  await bin.write({ git: { run: `#!/bin/sh\ncase "$*" in *${command}*) ${script}; esac\nexec ${git} "$@"\n` } })
  vi.stubEnv('PATH', `${bin.path}${delimiter}${process.env.PATH}`)
  onTestFinished(() => void vi.unstubAllEnvs())
}

describe.runIf(hasPrograms('git'))('the checkout of a module', () => {
  it('has the bytes of a real clone, for every kind of attribute, file name, link and submodule', async () => {
    const rules = {
      crlf: 'eol=crlf',
      'text-crlf': 'text eol=crlf',
      auto: 'text=auto eol=crlf',
      binary: 'binary eol=crlf',
      legacy: 'crlf eol=crlf',
      'legacy-set': 'crlf',
      input: 'crlf=input',
      text: 'text',
      lf: 'text eol=lf',
      ident: 'ident',
      utf16: 'working-tree-encoding=UTF-16',
      all: 'ident eol=crlf working-tree-encoding=UTF-16LE-BOM',
      macro: 'windows',
      export: 'export-ignore export-subst eol=crlf',
      filter: 'filter=unknown eol=crlf',
    }
    const contents = Object.entries({ plain: TEXT, mixed: 'a\r\nb\n', nul: 'a\0\nb\n', empty: '' })
    const oddNames = ['a\tb', 'a\nb', '-a', ':(top)a', '"a"', 'é *', 'a\\b'].map((name) => `${name}.crlf`)
    const otherNames = ['upper.CRLF', 'nested/off.crlf', 'nested/on.txt', 'other/deep/a.crlf']
    const files = Object.fromEntries([
      ...Object.keys(rules).flatMap((rule) => contents.map(([name, text]) => [`${name}.${rule}`, text])),
      ...[...oddNames, ...otherNames].map((name) => [name, TEXT]),
      ['nested/.gitattributes', 'off.crlf !eol\n*.txt windows\n'],
    ])
    const repository = await createRepository(files)
    const own = await createRepository({ 'a.crlf': TEXT, 'a.txt': TEXT }, '*.txt eol=crlf\n')
    const without = await createRepository({ 'a.crlf': TEXT })
    const allowFile = ['-c', 'protocol.file.allow=always']
    for (const [name, { path }] of Object.entries({ own, without }))
      repository.git(...allowFile, 'submodule', '--quiet', 'add', `file://${path}`, name)
    const links = { 'link.lf': { link: 'plain.crlf' }, 'link.crlf': { link: 'plain.lf' }, linked: { link: 'nested' } }
    await repository.commit(links)
    const lines = Object.entries(rules).map(([rule, attributes]) => `*.${rule} ${attributes}\n`)
    await commitAttributes(repository, `[attr]windows text eol=crlf\n${lines.join('')}`)
    const clone = await createDirectory()
    clone.run('git', ...allowFile, 'clone', '--quiet', '--recurse-submodules', repository.path, '.')

    const found = await checkOut(repository, { limits: { ...GIT_FETCHER_LIMITS, files: 200 } })
    expect(Object.keys(found)).toEqual(expect.arrayContaining([...Object.keys(files), 'linked/on.txt', 'own/a.txt']))
    for (const [path, text] of Object.entries(found))
      expect(text, path).toBe(await readFile(join(clone.path, path), 'latin1'))
    expect(found['own/a.txt']).toContain('\r\n')
  })

  it("ignores the attributes, filters and settings of the mirror's machine", async () => {
    const repository = await createRepository({ a: '$Id$\n', B: '$Id$\n' }, '[ab] eol=crlf filter=shout\nb ident\n')
    const home = await createDirectory()
    await home.write({ 'git/attributes': '* ident\n', '.gitconfig': '[filter "shout"]\nsmudge = tr a-z A-Z\n' })
    vi.stubEnv('HOME', home.path).stubEnv('XDG_CONFIG_HOME', home.path)
    // A test cannot write the system's attributes, so it checks that they are off. On macOS, `git init` ignores case.
    await runBeforeGit('read-tree', `[ "$GIT_ATTR_NOSYSTEM" = 1 ] || exit 1; ${git} config core.ignoreCase true`)
    expect(await checkOut(repository)).toMatchObject({ a: '$Id$\r\n', B: '$Id$\n' })
  })

  it('is not needed without attributes, and writes no file for those that convert nothing on Linux', async () => {
    await runBeforeGit('checkout-index', 'exit 1')
    const repository = await createRepository({ 'a.tf': TEXT }, '* text=auto\n*.tf text eol=lf\n')
    expect(await checkOut(repository)).toHaveProperty(['a.tf'])
    const withoutAttributes = repository.source(`?ref=${repository.git('rev-parse', 'HEAD~1')}`)
    await using tree = await openGitModule(withoutAttributes, (await createDirectory()).path)
    expect(tree.checkOut).toBeUndefined()
  })

  it('keeps a file that git cannot encode, as a clone does, and logs that', async () => {
    const { log, lines } = createRecordingLog()
    const repository = await createRepository({ a: 'a\n' }, 'a working-tree-encoding=unknown\n')
    expect(await checkOut(repository, { log })).toMatchObject({ a: 'a\n' })
    expect(JSON.stringify(lines)).toContain('failed to encode')
  })

  it.each([
    ['a converted file', { a: '\n'.repeat(600) }],
    ['converted and other files together', { a: '\n'.repeat(300), b: 'b'.repeat(500) }],
  ])('is rejected if it exceeds the size limit through %s', async (_, files) => {
    const repository = await createRepository(files, 'a eol=crlf\n')
    await expect(checkOut(repository, { limits: SMALL_LIMITS })).rejects.toMatchObject({
      code: 'MODULE_INVALID',
      message: expect.stringContaining('more than 1000 bytes in a checkout'),
    })
  })

  it.each([
    ['writes too much', 'head -c 2000 /dev/zero > big; exec sleep 600', 'more than 1000 bytes'],
    ['needs too much memory', 'echo "attempting to allocate 9 over limit $GIT_ALLOC_LIMIT" >&2', 'larger than'],
    ['fills the disk', 'echo "error: No space left on device" >&2', 'the disk is full'],
    ['fails', 'echo "fatal: no" >&2', 'git cannot check it out: "fatal: no"'],
  ])('ends with an error if git %s', async (_, script, message) => {
    await runBeforeGit('checkout-index', `${script}; exit 128`)
    const repository = await createRepository({ a: '\n' }, 'a eol=crlf\n')
    await expect(checkOut(repository, { limits: SMALL_LIMITS })).rejects.toThrow(message)
  })

  it('ends when the time for the fetch is over', async () => {
    const work = await createDirectory()
    await runBeforeGit('checkout-index', `touch ${work.path}/started; exec sleep 600`)
    const repository = await createRepository({ a: '\n' }, 'a eol=crlf\n')
    const limit = new AbortController()
    await using tree = await openGitModule(repository.source(), work.path, { signal: limit.signal })
    const ended = expect(tree.checkOut?.()).rejects.toThrow('too late')
    await expect.poll(() => readdir(work.path)).toContain('started')
    limit.abort(new Error('too late'))
    await ended
  })
})
