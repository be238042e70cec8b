import { readFileSync } from 'node:fs'
import { tryOrUndefined } from '../errors.ts'
import { PROJECT_ROOT_URL } from './project-root.ts'

/** Below the program's directory. Files, not variables, so that `exec` passes its environment on unchanged. */
export const INSTALL_SOURCE_MIRROR_FILES = { url: 'mirror/url', ca: 'mirror/ca.pem' }

/** The base URL of the mirror from which this command was installed. Undefined if it was installed in another way. */
export function readInstallSourceMirrorUrl(): string | undefined {
  return read(INSTALL_SOURCE_MIRROR_FILES.url)
}

/** The private CA of that mirror as PEM, if it has one and `hostname` is its name. The admin API has the same CA. */
export function readInstallSourceMirrorCa(hostname: string): string | undefined {
  return URL.parse(readInstallSourceMirrorUrl() ?? '')?.hostname === hostname
    ? read(INSTALL_SOURCE_MIRROR_FILES.ca)
    : undefined
}

function read(file: string): string | undefined {
  return tryOrUndefined(() => readFileSync(new URL(file, PROJECT_ROOT_URL), 'utf8').trim()) || undefined
}
