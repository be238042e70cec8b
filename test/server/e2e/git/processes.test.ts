import { execFileSync } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { GitRepository } from '../../../fixtures/git-source-fixture.ts'
import { GitStage, itemOf, operate } from '../../../fixtures/git-stage.ts'
import { NO_PUBLIC_ROOTS, type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModule } from '../../../fixtures/module-client.ts'
import { gitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { childrenOf, isRunning } from '../../../fixtures/processes.ts'
import { PROGRAM } from '../../../programs.ts'

const REFS = `/git/${HOST}/git/acme/net.git/info/refs?service=git-upload-pack`

/** Starts a mirror whose `git` runs a line of shell first. `$NOTES` is a file for `readNotes`. */
async function spawnWith(stage: GitStage, line: string, options = stage.options()): Promise<SpawnedMirror> {
  const git = execFileSync('sh', ['-c', 'command -v git'], { encoding: 'utf8' }).trim()
  await stage.folder.write({
    'bin/git': { run: `#!/bin/sh\nNOTES='${stage.folder.path}/notes'\n${line}\nexec '${git}' "$@"\n` },
  })
  const env = { ...NO_PUBLIC_ROOTS, PATH: `${join(stage.folder.path, 'bin')}:${process.env.PATH}` }
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  return await spawnMirror({ ...options, program: ['env', ...variables, ...PROGRAM] })
}

/** The lines that were noted since the last call. */
async function readNotes({ folder }: GitStage): Promise<string[]> {
  const file = join(folder.path, 'notes')
  const text = await readFile(file, 'utf8').catch(() => '')
  if (text !== '') await rm(file)
  return text.split('\n').filter(Boolean)
}

const NOTE_COMMAND = 'echo "$1" >> "$NOTES"'

describe.runIf(gitHttpBackend())('a mirror starts git', () => {
  test('never without the section `git`, even if it has cached a repository before', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    const folder = stage.newPath()
    const startedWith = async (config: Record<string, unknown>) => {
      await using mirror = await spawnWith(stage, NOTE_COMMAND, { ...stage.options(config), folder })
      await mirror.ask(REFS)
      for (const command of ['warm', 'verify']) await operate(mirror, command, itemOf('net'))
      return { commands: await readNotes(stage), launchers: childrenOf(mirror.child.pid).length }
    }
    expect(await startedWith({})).toEqual({ commands: expect.arrayContaining(['upload-pack']), launchers: 1 })
    expect(await startedWith({ git: undefined })).toEqual({ commands: [], launchers: 0 })
  })

  test('once for its version and four times for a first copy, which has no remote', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    await using mirror = await spawnWith(stage, NOTE_COMMAND)
    await mirror.ask(REFS)
    expect((await readNotes(stage)).filter((name) => name !== 'upload-pack')).toHaveLength(1 + 4)
    const config = await readFile(`${mirror.dataDir}/git/${HOST}/git/acme/net.git/config`, 'utf8')
    expect(config).toContain('bare = true')
    expect(config).not.toMatch(/remote|url/)
  })

  test('only for its version if it is too old for the sandbox, and needs no restart after an upgrade', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    const old = `${NOTE_COMMAND}; [ -e "$NOTES.upgraded" ] || { echo 'git version 2.30.2'; exit; }`
    await using mirror = await spawnWith(stage, old)
    expect(String((await mirror.ask(REFS)).body)).toContain('git 2.30 is installed, but 2.31 or newer is required')
    expect(await readNotes(stage)).toEqual(['--version'])
    await stage.folder.write({ 'notes.upgraded': '' })
    expect(await stage.clone(mirror, 'net')).toBe('# one')
  })

  test.each(['sha1', 'sha256'])('with the defaults of Git 3, for a repository with %s', async (format) => {
    await using stage = await GitStage.open()
    await using repository = await GitRepository.make(format)
    const first = await repository.commit({ 'main.tf': '# one' }, { tag: 'v1.0.0' })
    stage.origin.serveGit('acme/net', repository)
    const other = format === 'sha1' ? 'sha256' : 'sha1'
    await using mirror = await spawnWith(
      stage,
      `export GIT_DEFAULT_HASH=${other}; set -- -c safe.bareRepository=explicit "$@"`,
    )
    for (const [index, ref] of ['v1.0.0', first, first.slice(0, 10)].entries()) {
      const [module, location] = [`acme/net${index}/aws`, `git::https://${HOST}/git/acme/net.git?ref=${ref}`]
      stage.origin.publishModule({ module, version: '1.0.0', location })
      expect(await fetchModule(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# one' })
    }
    expect(await stage.clone(mirror, 'net')).toBe('# one')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
    const file = stage.newPath()
    for (const args of [
      ['warm', itemOf('net'), 'v2.0.0'],
      ['verify', 'git::', '--no-repair'],
      ['export', file, 'git::'],
      ['purge', itemOf('net'), '--yes'],
      ['import', file],
    ]) {
      const { code, stdout, stderr } = await operate(mirror, ...args)
      expect(code, stdout + stderr).toBe(0)
    }
    expect(await stage.clone(mirror, 'net', 'v2.0.0')).toBe('# two')
  })

  test('once for equal requests, and again after an update', async () => {
    await using stage = await GitStage.open()
    const repository = await stage.publish('net')
    await using mirror = await spawnWith(stage, NOTE_COMMAND)
    const { body } = await mirror.ask(REFS)
    await readNotes(stage)
    expect([(await mirror.ask(REFS)).body, await readNotes(stage)]).toEqual([body, []])
    const commit = await repository.commit({ 'main.tf': '# two' })
    await operate(mirror, 'refresh', itemOf('net'))
    expect(String((await mirror.ask(REFS)).body)).toContain(commit)
  })

  test('from the launcher, because a fork would stop the server', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    await using mirror = await spawnWith(stage, 'echo $PPID >> "$NOTES"')
    await mirror.ask(REFS)
    expect([...new Set(await readNotes(stage))].map(Number)).toEqual(childrenOf(mirror.child.pid))
  })

  test.each(['SIGKILL', 'SIGTERM'] as const)('and leaves no process behind after %s', async (signal) => {
    await using stage = await GitStage.open()
    await using mirror = await spawnWith(
      stage,
      '[ "$1" = --version ] || { sleep 600 & echo $PPID $$ $! > "$NOTES"; wait; }',
    )
    const asked = mirror.ask(REFS).catch(() => undefined)
    const pids: number[] = []
    const readPids = async () => pids.push(...(await readNotes(stage)).flatMap((line) => line.split(' ').map(Number)))
    await expect.poll(readPids).toBe(3)
    mirror.child.kill(signal)
    await asked
    await expect.poll(() => [mirror.child.pid ?? 0, ...pids].filter(isRunning)).toEqual([])
  })

  test.each([
    ['is killed', 'kill -9 $$'],
    ['crashes', 'kill -SEGV $$'],
    ['may not be executed', 'exit 126'],
    ['runs out of memory', 'echo "fatal: mmap failed: Cannot allocate memory" >&2; exit 128'],
  ])('and keeps a repository if the git that checks it %s', async (_, fault) => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    await using mirror = await spawnWith(stage, `case "$*" in *rev-list*) ${fault} ;; esac`)
    await stage.clone(mirror, 'net')
    using _down = stage.origin.fault({ kind: 'git' }, { status: 503 })
    expect((await operate(mirror, 'verify', itemOf('net'))).stdout).toContain('could not run git')
    expect(await stage.clone(mirror, 'net')).toBe('# one')
  })
})
