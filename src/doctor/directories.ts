import { constants } from 'node:fs'
import { access, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { isSharedOnlyByGroup } from '../base/runtime/file-mode.ts'
import { ADMIN_TOKEN_FILE } from '../server/startup/admin-token.ts'
import { DATA_FORMAT_VERSION } from '../server/store/disk/data-directory.ts'
import { CROSS_DEVICE_REMEDY, findCrossDeviceProblem } from '../server/store/disk/file-systems.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** One of the mirror's directories, with its display name and its setting. */
interface Directory {
  readonly name: string
  readonly key: 'dataDir' | 'stateDir'
  readonly path: string
}

/** Whether the two directories exist or can be created, and this user can write to them. */
export async function diagnoseDataAndStateDirectories({
  config: { dataDir, stateDir },
  otherUser,
}: DoctorContext): Promise<DoctorFinding[]> {
  if (otherUser !== undefined) {
    const text = `cannot access ${dataDir} and ${stateDir}; run as ${otherUser}, or change the owner if the mirror is to run as this user`
    return [createDoctorFindingFactory('folders').skipped(text)]
  }
  const data = await checkDirectory({ name: 'data folder', key: 'dataDir', path: dataDir })
  const format = data.verdict === 'ok' ? await checkFormat(dataDir) : undefined
  const state = await checkDirectory({ name: 'state folder', key: 'stateDir', path: stateDir })
  const exposed = state.verdict === 'ok' ? await checkSecretPermissions(stateDir) : undefined
  const splits = (await Promise.all([dataDir, stateDir].map(findCrossDeviceProblem))).filter(
    (split) => split !== undefined,
  )
  return [
    format ?? data,
    exposed ?? state,
    ...splits.map((split) => createDoctorFindingFactory('folders').warning(split, CROSS_DEVICE_REMEDY)),
  ]
}

async function checkDirectory({ name, key, path }: Directory): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(name)
  const { found, exists } = await nearestDirectory(path)
  const stats = await stat(found)
  const user = process.geteuid?.()
  const remedy = `Change its owner to the user of the mirror, or choose another ${key}.`
  if (!stats.isDirectory())
    return report.problem(`${path}: ${found} is not a directory`, `Move the file, or choose another ${key}.`)
  try {
    await access(found, constants.R_OK | constants.W_OK | constants.X_OK)
  } catch (error) {
    const errno = getErrnoCode(error)
    if (errno === 'EROFS') {
      return report.problem(`${path} is on a read-only file system`, `Mount it writable, or choose another ${key}.`)
    }
    const mode = `mode 0${(stats.mode & 0o7777).toString(8)}, owner ${stats.uid}:${stats.gid}`
    return report.problem(`${found} cannot be written as uid ${user} (${mode}): ${errno}`, remedy)
  }
  if (!exists) return report.ok(`${path} does not exist yet; the mirror creates it at its first start`)
  if (user === 0 && stats.uid !== 0) {
    return report.ok(
      `${path} can be written; it belongs to uid ${stats.uid}, so the mirror must run as that user (this is root)`,
    )
  }
  return report.ok(`${path} can be written as uid ${user}`)
}

async function nearestDirectory(path: string): Promise<{ found: string; exists: boolean }> {
  for (let found = path; ; found = dirname(found)) {
    const errno = await stat(found).then(() => undefined, getErrnoCode)
    if (errno === undefined || found === dirname(found)) return { found, exists: found === path }
    // The directory that this user may not enter is the one to report.
    if (errno === 'EACCES') return { found: dirname(found), exists: false }
  }
}

async function checkFormat(dataDir: string): Promise<DoctorFinding | undefined> {
  const text = await readFile(join(dataDir, 'format'), 'utf8').catch(() => undefined)
  if (text === undefined || text.trim() === String(DATA_FORMAT_VERSION)) return undefined
  const isNumber = /^\d+\s*$/.test(text)
  const found = isNumber ? `format ${text.trim()}` : `a "format" file that contains no number`
  const remedy = isNumber
    ? 'Use the version of the mirror that wrote it'
    : `Restore the file (its content is ${DATA_FORMAT_VERSION})`
  const report = createDoctorFindingFactory('data folder')
  return report.problem(
    `${dataDir} has ${found}, and this version reads format ${DATA_FORMAT_VERSION}`,
    `${remedy}, or choose another dataDir.`,
  )
}

/** The directory contains keys and tokens. */
async function checkSecretPermissions(stateDir: string): Promise<DoctorFinding | undefined> {
  const files = [ADMIN_TOKEN_FILE, 'tls/ca-key.pem', 'tls/server-key.pem'].map((name) => join(stateDir, name))
  const report = createDoctorFindingFactory('state folder')
  let sharedByGroup: DoctorFinding | undefined
  for (const file of files) {
    const stats = await stat(file).catch(() => undefined)
    if (stats === undefined || (stats.mode & 0o077) === 0) continue
    const mode = `0${(stats.mode & 0o777).toString(8)}`
    if (isSharedOnlyByGroup(stats)) {
      sharedByGroup ??= report.warning(
        `${file} belongs to uid ${stats.uid}, and group ${stats.gid} can read it (mode ${mode})`,
        `That is harmless if the group is the pod's fsGroup. Otherwise, make the mirror's user the owner of everything in ${stateDir}, and restart the mirror.`,
      )
      continue
    }
    return report.problem(
      `${file} can be read by other users (mode ${mode})`,
      `chmod 0600 ${file}, and replace the secret if others may have read it. On an SMB volume, use the mount option file_mode=0600.`,
    )
  }
  return sharedByGroup
}
