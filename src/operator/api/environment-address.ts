import { lstat } from 'node:fs/promises'
import { join } from 'node:path'
import { isMirrorError } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { type ConfigCliOptions, loadConfigFromOptions } from '../../command-line/config-options.ts'
import { findMirrorConfigFile, hasMirrorSettings } from '../../config/config-file.ts'
import { PARTIAL_READS } from '../../config/partial-reads.ts'
import type { Config } from '../../config/schema.ts'
import { ADMIN_URL_VARIABLE, type AdminServerAddress, parseAdminServerAddress } from './server-address.ts'

/**
 * The address in `TERRAMIRROR_ADMIN_URL`. Undefined if the variable is empty, or if `--config` names the mirror.
 * @throws CommandError (usage) if the value is invalid, or if the command could also be meant for a local mirror
 */
export async function findEnvironmentAdminAddress(options: ConfigCliOptions): Promise<AdminServerAddress | undefined> {
  const text = process.env[ADMIN_URL_VARIABLE]
  if (!text || options.config !== undefined) return undefined
  const address = parseAdminServerAddress(text, ADMIN_URL_VARIABLE)
  const conflict = await describeLocalMirror(options)
  if (conflict === undefined) return { ...address, isFromEnvironment: true }
  throw cliUsageError(
    `${ADMIN_URL_VARIABLE} names ${address.name}, but ${conflict}\n` +
      `choose the mirror: pass --server ${address.name}, or for the local mirror, pass --config FILE or unset the variable`,
  )
}

/** Says why the user may mean a mirror on this machine. Undefined if nothing suggests that. */
async function describeLocalMirror(options: ConfigCliOptions): Promise<string | undefined> {
  if (options.set.length > 0) return '--set describes a mirror on this machine'
  const only = PARTIAL_READS.directories
  const config = await loadConfigFromOptions(options, { only }).catch((error: unknown) => {
    if (!isMirrorError(error)) throw error
  })
  if (config !== undefined) return await describeState(config)
  // An error in the environment is thrown here, so that the file is not blamed for it.
  const defaults = await loadConfigFromOptions(options, { only, skipsFile: true })
  const file = findMirrorConfigFile(process.cwd())
  if (hasMirrorSettings(process.cwd(), file))
    return `${file} here configures a mirror too, and has an error ("terramirror config" shows it)`
  return await describeState(defaults)
}

async function describeState({ dataDir, stateDir }: Config): Promise<string | undefined> {
  // A mirror with a configured token has no `admin-token`, and `--set` may have put its state elsewhere.
  const traces = [join(stateDir, 'admin-token'), join(stateDir, 'journals'), join(dataDir, 'format')]
  for (const path of traces) {
    const errno = await lstat(path).then(() => undefined, getErrnoCode)
    if (errno === undefined) return `this directory has a mirror's state too (${path})`
    const isMissing = errno === 'ENOENT' || errno === 'ENOTDIR'
    if (!isMissing) return `this directory may have a mirror's state too: ${path} cannot be checked (${errno})`
  }
  return undefined
}
