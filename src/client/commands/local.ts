import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import prettyBytes from 'pretty-bytes'
import { print, withWaitNotice } from '../../command-line/terminal/output.ts'
import {
  getLocalMirrorConfigPath,
  getLocalMirrorInstancePaths,
  type LocalMirrorInstancePaths,
  listLocalMirrorInstances,
  readLocalMirrorState,
} from '../built-in-mirror/local-files.ts'
import { isLocalMirrorResponding, stopLocalMirror } from '../built-in-mirror/local-mirror.ts'
import { tryLockDirectory } from '../directory-lock.ts'
import { measureDirectorySize } from '../prepare/unpacked-provider-store.ts'
import { findCacheSizeLimit } from '../user-directories.ts'

/** `terramirror local`: the built-in mirror that `exec` runs in the background. */
export function defineLocalMirrorCommand(command: Command): void {
  command
    .command('status', { isDefault: true })
    .description('show whether it runs, and where its files are')
    .action(async () => {
      const [{ home: cache, log }, config] = [getLocalMirrorInstancePaths(), getLocalMirrorConfigPath()]
      const running = (await Promise.all((await listLocalMirrorInstances()).map(describeProcess))).flat()
      const lines = [
        ...(running.length > 0 ? running : ['not running; it starts when it is needed']).map(
          (text) => `Status         ${text}`,
        ),
        `Cache          ${cache} (${prettyBytes(await measureDirectorySize(cache))} of ${prettyBytes(findCacheSizeLimit())})`,
        `Configuration  ${config}${existsSync(config) ? '' : ' (does not exist; the defaults apply)'}`,
        `Log            ${log}`,
      ]
      await print(`${lines.join('\n')}\n`)
    })
  command
    .command('stop')
    .description('stop it now, for example before the cache directory is archived')
    .action(() => withWaitNotice('Waiting for the built-in mirror to finish its work…', stopLocalMirror()))
  command.command('serve [instance]', { hidden: true }).action(async (name?: string) => {
    const [version = ''] = (command.parent?.version() ?? '').split(' ')
    const { serveLocalMirror } = await import('../built-in-mirror/local-server.ts')
    process.exitCode = await serveLocalMirror(getLocalMirrorInstancePaths(name), version)
  })
}

async function describeProcess(instance: LocalMirrorInstancePaths): Promise<string[]> {
  const mirror = await readLocalMirrorState(instance)
  if (mirror === undefined) return []
  const extra = instance.name === undefined ? '' : `, as an extra instance with the log ${instance.log}`
  if (await isLocalMirrorResponding(mirror)) return [`running as process ${mirror.pid}${extra}`]
  await using unused = await tryLockDirectory(instance.lock).catch(() => null)
  return unused === undefined ? [`running as process ${mirror.pid}, paused or in another container${extra}`] : []
}
