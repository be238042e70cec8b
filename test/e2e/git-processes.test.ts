import type { ChildProcess } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readFile } from 'node:fs/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { gitHttpBackend } from '../origin/git-host.ts'
import { GitStage, itemOf, operate } from './git-stage.ts'
import { startMirror } from './mirror-fixture.ts'
import { HOST } from './mirror-workspace.ts'

const REFS = `/git/${HOST}/git/acme/net.git/info/refs?service=git-upload-pack`

/** Returns a function that lists the git commands that this process has started since. */
function watchGit(): () => (string | undefined)[] {
  const children: ChildProcess[] = []
  const note = (message: unknown): void => void children.push((message as { process: ChildProcess }).process)
  subscribe('child_process', note)
  onTestFinished(() => void unsubscribe('child_process', note))
  return () => children.filter(({ spawnfile }) => spawnfile === 'git').map(({ spawnargs }) => spawnargs[1])
}

describe.runIf(gitHttpBackend())('a mirror starts git', () => {
  test('never without the section `git`, even if it has cached a repository before', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    const folder = stage.newPath()
    const commandsWith = async (config: Record<string, unknown>) => {
      const commands = watchGit()
      await using mirror = await startMirror({ ...stage.options(config), folder })
      await mirror.ask(REFS)
      for (const command of ['warm', 'verify']) await operate(mirror, command, itemOf('net'))
      return commands
    }
    expect((await commandsWith({}))()).toContain('upload-pack')
    expect((await commandsWith({ git: undefined }))()).toEqual([])
  })

  test('four times for a first copy, which has no remote', async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    await using mirror = await stage.start()
    const commands = watchGit()
    await mirror.ask(REFS)
    expect(commands().filter((name) => name !== 'upload-pack' && name !== 'http-backend')).toHaveLength(4)
    const config = await readFile(`${mirror.dataDir}/git/${HOST}/git/acme/net.git/config`, 'utf8')
    expect(config).toContain('bare = true')
    expect(config).not.toMatch(/remote|url/)
  })

  test('once for equal requests, and again after an update', async () => {
    await using stage = await GitStage.open()
    const repository = await stage.publish('net')
    await using mirror = await stage.start()
    const { body } = await mirror.ask(REFS)
    const commands = watchGit()
    expect([(await mirror.ask(REFS)).body, commands()]).toEqual([body, []])
    const commit = await repository.commit({ 'main.tf': '# two' })
    stage.expire()
    expect(String((await mirror.ask(REFS)).body)).toContain(commit)
  })
})
