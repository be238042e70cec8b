import { execFileSync } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { REVALIDATE_GIT_REFS_HEADER } from '../../../../src/terraform/protocol/git-rules.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { NO_PUBLIC_ROOTS_ENV, type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { isProcessRunning, listChildPids } from '../../../fixtures/processes.ts'
import { PROGRAM } from '../../../programs.ts'
import { repetitions } from '../../../repetitions.ts'

const REFS = `/git/${REGISTRY_HOST}/git/acme/net.git/info/refs?service=git-upload-pack`

/** Starts a mirror whose `git` runs a line of shell first. `$NOTES` is a file for `readNotes`. */
async function spawnWith(testbed: GitTestbed, line: string, options = testbed.options()): Promise<SpawnedMirror> {
  const git = execFileSync('sh', ['-c', 'command -v git'], { encoding: 'utf8' }).trim()
  await testbed.directory.write({
    'bin/git': { run: `#!/bin/sh\nNOTES='${testbed.directory.path}/notes'\n${line}\nexec '${git}' "$@"\n` },
  })
  const env = { ...NO_PUBLIC_ROOTS_ENV, PATH: `${join(testbed.directory.path, 'bin')}:${process.env.PATH}` }
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  return await spawnMirror({ ...options, program: ['env', ...variables, ...PROGRAM] })
}

/** The lines that were written to `$NOTES` since the last call. */
async function readNotes({ directory }: GitTestbed): Promise<string[]> {
  const file = join(directory.path, 'notes')
  const text = await readFile(file, 'utf8').catch(() => '')
  if (text !== '') await rm(file)
  return text.split('\n').filter(Boolean)
}

const NOTE_COMMAND = 'echo "$1" >> "$NOTES"'

describe.runIf(findGitHttpBackend())("the mirror's git subprocesses", () => {
  test('git never runs without a `git` section in the configuration, even if a repository is cached', async () => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net')
    const directory = testbed.newPath()
    const startedWith = async (config: Record<string, unknown>) => {
      await using mirror = await spawnWith(testbed, NOTE_COMMAND, { ...testbed.options(config), directory })
      await mirror.request(REFS)
      for (const command of ['warm', 'verify']) await runAdminCommand(mirror, command, getGitItemName('net'))
      return { commands: await readNotes(testbed), launchers: listChildPids(mirror.child.pid).length }
    }
    expect(await startedWith({})).toEqual({ commands: expect.arrayContaining(['upload-pack']), launchers: 1 })
    expect(await startedWith({ git: undefined })).toEqual({ commands: [], launchers: 0 })
  })

  test('the first clone runs git four times after the version check, and creates a copy without a remote', async () => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net')
    await using mirror = await spawnWith(testbed, NOTE_COMMAND)
    await mirror.request(REFS)
    expect((await readNotes(testbed)).filter((name) => name !== 'upload-pack')).toHaveLength(1 + 4)
    const config = await readFile(`${mirror.dataDir}/git/${REGISTRY_HOST}/git/acme/net.git/config`, 'utf8')
    expect(config).toContain('bare = true')
    expect(config).not.toMatch(/remote|url/)
  })

  test('a git that is too old for the sandbox is rejected, and upgrading it needs no restart', async () => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net')
    const old = `${NOTE_COMMAND}; [ -e "$NOTES.upgraded" ] || { echo 'git version 2.30.2'; exit; }`
    await using mirror = await spawnWith(testbed, old)
    expect(String((await mirror.request(REFS)).body)).toContain('git 2.30 is installed, but 2.31 or newer is required')
    expect(await readNotes(testbed)).toEqual(['--version'])
    await testbed.directory.write({ 'notes.upgraded': '' })
    expect(await testbed.clone(mirror, 'net')).toBe('# one')
  })

  test.each(['sha1', 'sha256'])('a %s repository works with the default settings of Git 3', async (format) => {
    await using testbed = await GitTestbed.open()
    await using repository = await TestGitRepository.create(format)
    const first = await repository.commit({ 'main.tf': '# one' }, { tag: 'v1.0.0' })
    testbed.origin.serveGit('acme/net', repository)
    const other = format === 'sha1' ? 'sha256' : 'sha1'
    await using mirror = await spawnWith(
      testbed,
      `export GIT_DEFAULT_HASH=${other}; set -- -c safe.bareRepository=explicit "$@"`,
    )
    for (const [index, ref] of ['v1.0.0', first, first.slice(0, 10)].entries()) {
      const [module, location] = [`acme/net${index}/aws`, `git::https://${REGISTRY_HOST}/git/acme/net.git?ref=${ref}`]
      testbed.origin.publishModule({ module, version: '1.0.0', location })
      expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# one' })
    }
    expect(await testbed.clone(mirror, 'net')).toBe('# one')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
    const file = testbed.newPath()
    for (const args of [
      ['warm', getGitItemName('net'), 'v2.0.0'],
      ['verify', 'git::', '--no-repair'],
      ['export', file, 'git::'],
      ['purge', getGitItemName('net'), '--yes'],
      ['import', file],
    ]) {
      const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
      expect(code, stdout + stderr).toBe(0)
    }
    expect(await testbed.clone(mirror, 'net', 'v2.0.0')).toBe('# two')
  })

  test('repeated ref requests and checks of the host run no git until the repository changes', async () => {
    await using testbed = await GitTestbed.open()
    const repository = await testbed.publish('net')
    await using mirror = await spawnWith(testbed, NOTE_COMMAND)
    const { body } = await mirror.request(REFS)
    await readNotes(testbed)
    expect([(await mirror.request(REFS)).body, await readNotes(testbed)]).toEqual([body, []])

    const check = () => mirror.request(REFS, { headers: { [REVALIDATE_GIT_REFS_HEADER]: 'true' } })
    await check()
    expect(await readNotes(testbed)).toContain('ls-remote')
    testbed.origin.reset()
    expect([(await check()).body, await readNotes(testbed)]).toEqual([body, []])
    expect(testbed.origin.requests).toHaveLength(1)

    const commit = await repository.commit({ 'main.tf': '# two' })
    await runAdminCommand(mirror, 'refresh', getGitItemName('net'))
    expect(String((await mirror.request(REFS)).body)).toContain(commit)
  })

  test('git is started by the launcher process, because a fork would stall the server', async () => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net')
    await using mirror = await spawnWith(testbed, 'echo $PPID >> "$NOTES"')
    await mirror.request(REFS)
    expect([...new Set(await readNotes(testbed))].map(Number)).toEqual(listChildPids(mirror.child.pid))
  })

  test.each(['SIGKILL', 'SIGTERM'] as const)(
    'no git process is left running after the mirror gets %s',
    async (signal) => {
      await using testbed = await GitTestbed.open()
      await using mirror = await spawnWith(
        testbed,
        '[ "$1" = --version ] || { sleep 600 & echo $PPID $$ $! > "$NOTES"; wait; }',
      )
      const request = mirror.request(REFS).catch(() => undefined)
      const pids: number[] = []
      const readPids = async () =>
        pids.push(...(await readNotes(testbed)).flatMap((line) => line.split(' ').map(Number)))
      await expect.poll(readPids).toBe(3)
      mirror.child.kill(signal)
      await request
      await expect.poll(() => [mirror.child.pid ?? 0, ...pids].filter(isProcessRunning)).toEqual([])
    },
  )

  test.each([
    ['is killed', 'kill -9 $$'],
    ...repetitions<[string, string]>(['crashes', 'kill -SEGV $$']),
    ['may not be executed', 'exit 126'],
    ['runs out of memory', 'echo "fatal: mmap failed: Cannot allocate memory" >&2; exit 128'],
  ])('verify keeps a repository if the git process that checks it %s', async (_, fault) => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net')
    await using mirror = await spawnWith(testbed, `case "$*" in *rev-list*) ${fault} ;; esac`)
    await testbed.clone(mirror, 'net')
    using _down = testbed.origin.fault({ kind: 'git' }, { status: 503 })
    expect((await runAdminCommand(mirror, 'verify', getGitItemName('net'))).stdout).toContain('could not run git')
    expect(await testbed.clone(mirror, 'net')).toBe('# one')
  })
})
