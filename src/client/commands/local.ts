import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import prettyBytes from 'pretty-bytes'
import { print, withWaitNotice } from '../../command-line/terminal/output.ts'
import {
  type BuiltInMirrorInstancePaths,
  getBuiltInMirrorConfigPath,
  getBuiltInMirrorInstancePaths,
  listBuiltInMirrorInstances,
  readBuiltInMirrorState,
} from '../built-in-mirror/local-files.ts'
import { isBuiltInMirrorResponding, stopBuiltInMirror } from '../built-in-mirror/local-mirror.ts'
import { tryLockDirectory } from '../directory-lock.ts'
import { measureDirectorySize } from '../prepare/unpacked-provider-store.ts'
import { findClientCacheSizeLimit } from '../user-directories.ts'

/** `terramirror local`: the built-in mirror that `exec` runs in the background. */
export function defineBuiltInMirrorCommand(command: Command): void {
  command
    .command('status', { isDefault: true })
    .description('show whether it runs, and where its files are')
    .action(async () => {
      const [{ home: cache, log }, config] = [getBuiltInMirrorInstancePaths(), getBuiltInMirrorConfigPath()]
      const running = (await Promise.all(listBuiltInMirrorInstances().map(describeProcess))).flat()
      const lines = [
        ...(running.length > 0 ? running : ['not running; it starts when it is needed']).map(
          (text) => `Status         ${text}`,
        ),
        `Cache          ${cache} (${prettyBytes(await measureDirectorySize(cache))} of ${prettyBytes(findClientCacheSizeLimit())})`,
        `Configuration  ${config}${existsSync(config) ? '' : ' (does not exist; the defaults apply)'}`,
        `Log            ${log}`,
      ]
      await print(lines)
    })
  command
    .command('stop')
    .description('stop it now, for example before the cache directory is archived')
    .action(() => withWaitNotice('Waiting for the built-in mirror to finish its work…', stopBuiltInMirror()))
  command.command('serve [instance]', { hidden: true }).action(async (name?: string) => {
    const [version = ''] = (command.parent?.version() ?? '').split(' ')
    const { serveBuiltInMirror } = await import('../built-in-mirror/local-server.ts')
    process.exitCode = await serveBuiltInMirror(getBuiltInMirrorInstancePaths(name), version)
  })
}

async function describeProcess(instance: BuiltInMirrorInstancePaths): Promise<string[]> {
  const mirror = await readBuiltInMirrorState(instance)
  if (mirror === undefined) return []
  const extra = instance.name === undefined ? '' : `, as an extra instance with the log ${instance.log}`
  if (await isBuiltInMirrorResponding(mirror)) return [`running as process ${mirror.pid}${extra}`]
  await using unused = await tryLockDirectory(instance.lock).catch(() => null)
  return unused === undefined ? [`running as process ${mirror.pid}, paused or in another container${extra}`] : []
}
