import { existsSync } from 'node:fs'
import { readFile, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../base/errors.ts'
import { fallbackIfFileMissing } from '../base/files/storage-error.ts'
import { type ConfigDocument, parseConfigDocument } from './config-document.ts'

/** The container image's working directory, where operators mount theirs. */
const IMAGE_CONFIG_DIRECTORY = '/etc/terramirror'

/** A copy of the image's `config.yaml` that such a mount does not hide. Only the image has it. */
const IMAGE_DEFAULTS_FILE = '/etc/terramirror-defaults.yaml'

export function isInContainerImage(): boolean {
  return existsSync(IMAGE_DEFAULTS_FILE)
}

/**
 * The settings for a directory without a configuration file. Undefined except in the image's own directory.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readImageDefaults(directory: string): Promise<ConfigDocument | undefined> {
  if (directory !== IMAGE_CONFIG_DIRECTORY) return undefined
  const text = await fallbackIfFileMissing(readFile(IMAGE_DEFAULTS_FILE, 'utf8'), undefined)
  if (text === undefined) return undefined
  await assertNoLink(join(directory, 'config.yaml'))
  assertNoConfigMap(directory)
  return parseConfigDocument(text, IMAGE_DEFAULTS_FILE)
}

/** A link out of the mounted directory looks like a missing file, and the defaults would serve everyone. */
async function assertNoLink(path: string): Promise<void> {
  const target = await readlink(path).catch(() => undefined)
  if (target === undefined) return
  const message = `${path} is a link to ${target}, which does not exist in the container; mount the directory that has the file itself`
  throw new MirrorError('CONFIGURATION', message, {})
}

/** Kubernetes adds `..data` to these volumes. They are mounted to configure the mirror, so a key is misnamed. */
function assertNoConfigMap(directory: string): void {
  if (!existsSync(join(directory, '..data'))) return
  const message = `the ConfigMap or Secret that is mounted at ${directory} has no key config.yaml; add that key`
  throw new MirrorError('CONFIGURATION', message, {})
}
