import type { MirrorStatistics } from '../../admin-api/inventory.ts'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { useLastSettingFiles } from '../../base/files/text-file.ts'
import { applyReloadableSettings, listChangedSettings } from '../../config/reloadable.ts'
import type { Config } from '../../config/schema.ts'
import type { ReloadCause } from '../../config/watch.ts'
import { AuditedChange, toAuditCode } from '../operations/audit/audited-change.ts'
import type { AdminServer } from './admin-server.ts'
import type { AssembledMirror } from './assemble-mirror.ts'
import { populateClientConfigDir } from './client-files.ts'
import { assertFilesUsable } from './file-check.ts'
import type { OutdatedFileWatcher } from './outdated-files.ts'
import { auditChangedSettings } from './settings-audit.ts'

/** Reloads the configuration, applies all of it or nothing, and logs the outcome. Never rejects. */
export type ConfigReloader = (load: () => Promise<Config>, cause: ReloadCause) => Promise<void>

export type ConfigReloadResult = NonNullable<MirrorStatistics['reload']>

/** A reload replaces the sections of `mirror.config`. Reloads run one at a time. */
export function createConfigReloader(
  mirror: AssembledMirror,
  admin: AdminServer | undefined,
  outdatedFiles: OutdatedFileWatcher,
  onResult: (result: ConfigReloadResult, cause: ReloadCause) => void,
): ConfigReloader {
  const { config, metrics, now, log } = mirror
  const oneAtATime = new ConcurrencyLimit(1)
  let needsRestart: string[] = []
  const report = (error: string | null, cause: ReloadCause): void => {
    metrics.access.reloaded(error === null)
    onResult({ at: new Date(now()).toISOString(), error, needsRestart }, cause)
  }
  return (load, cause) =>
    oneAtATime.run(async () => {
      try {
        // One file that is being written must not hold up the change of another.
        using _last = cause === 'mount' ? useLastSettingFiles() : undefined
        const loaded = await load()
        if (cause === 'file' || cause === 'mount') assertKeepsSecuritySections(config, loaded)
        needsRestart = await apply(loaded, mirror, admin)
        await auditChangedSettings(mirror, 'reload')
        report(null, cause)
      } catch (error) {
        const change = new AuditedChange(mirror.audit, 'configure')
        await change.end({ result: 'refused', code: toAuditCode(error) }).catch(() => undefined)
        report(isMirrorError(error) ? error.message : 'an unexpected error; see the log', cause)
        log.error(
          { err: error },
          'could not reload the configuration; the previous one stays in use, so new bans and revocations are not in effect',
        )
      }
      await outdatedFiles.repeatWarnings()
    })
}

/** Returns the changed keys that need a restart. */
async function apply(loaded: Config, mirror: AssembledMirror, admin: AdminServer | undefined): Promise<string[]> {
  const { config, log } = mirror
  const next = applyReloadableSettings(config, loaded)
  const changed = listChangedSettings(config, next)
  await assertFilesUsable({ ...loaded, mode: next.mode, stateDir: next.stateDir }, 'reload', log)
  const applyToMirror = await mirror.prepare(next)
  const applyToAdmin = next.admin === 'off' ? undefined : await admin?.prepare(next.admin)
  await populateClientConfigDir(next)
  // Nothing below waits or fails, so no request sees a partly applied configuration.
  Object.assign(config, next)
  applyToMirror()
  applyToAdmin?.()
  log.level = next.log.level
  log.info({ changed }, 'reloaded the configuration')
  const keys = listChangedSettings(next, loaded)
  if (keys.length > 0) log.warn({ keys }, 'these settings have changed, but need a restart to take effect')
  return keys
}

/** A file that was cut off while it was copied may be valid YAML. */
function assertKeepsSecuritySections(running: Config, loaded: Config): void {
  const written = { ...loaded, auth: loaded.isAuthOff ?? loaded.auth }
  const key = (['auth', 'policy', 'trustedExportKeys'] as const).find(
    (each) => running[each] !== undefined && written[each] === undefined,
  )
  if (key === undefined) return
  const message = `the file no longer has the section "${key}"; if that is intended, send SIGHUP or restart the mirror`
  throw new MirrorError('CONFIGURATION', message, { key })
}
