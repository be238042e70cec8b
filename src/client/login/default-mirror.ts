import { readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { attempt } from '../../base/errors.ts'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import { readInstalledUrl } from '../../base/runtime/installed-mirror.ts'
import { findConfigDirectory } from '../user-directories.ts'
import { writePrivately } from './stored-login.ts'

/** The base URL of the mirror to use if no flag or variable names one. Undefined for the built-in mirror. */
export function findDefaultUrl(): string | undefined {
  return readLoginUrl() ?? readInstalledUrl()
}

/** The base URL of the mirror of the last login, until its logout. */
export function readLoginUrl(): string | undefined {
  return listLoginUrls()[0]
}

/** The base URLs of the mirrors with a login, the last login first. Older releases did not add theirs. */
export function listLoginUrls(): string[] {
  const lines = attempt(() => readFileSync(findFile(), 'utf8').split('\n')) ?? []
  return lines.map((line) => URL.parse(line)?.href ?? '').filter((url) => /^https?:\/\/[^@]+$/.test(url))
}

/** @throws MirrorError `STORAGE_FAILED`, `STORAGE_FULL` */
export function writeLoginUrls(urls: readonly string[]): Promise<void> {
  const file = findFile()
  return withStorageErrors('write', file, () =>
    urls.length === 0 ? rm(file, { force: true }) : writePrivately(file, `${urls.join('\n')}\n`),
  )
}

/** Not part of `login.json`, from which a renewal by an older release drops all keys that it does not know. */
function findFile(): string {
  return join(findConfigDirectory(), 'logins', 'default')
}
