import { readFileSync } from 'node:fs'
import { attempt } from '../errors.ts'
import { PROJECT_FOLDER } from './project-folder.ts'

/** Below the program's directory. Files, not variables, so that `exec` passes its environment on unchanged. */
export const INSTALLED_MIRROR_FILES = { url: 'mirror/url', ca: 'mirror/ca.pem' }

/** The base URL of the mirror from which this command was installed. Undefined if it was installed in another way. */
export function readInstalledUrl(): string | undefined {
  return read(INSTALLED_MIRROR_FILES.url)
}

/** The private CA of that mirror as PEM, if it has one and `hostname` is its name. The admin API has the same CA. */
export function readInstalledCa(hostname: string): string | undefined {
  return URL.parse(readInstalledUrl() ?? '')?.hostname === hostname ? read(INSTALLED_MIRROR_FILES.ca) : undefined
}

function read(file: string): string | undefined {
  return attempt(() => readFileSync(new URL(file, PROJECT_FOLDER), 'utf8').trim()) || undefined
}
