import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { decodeText } from '../base/files/text-file.ts'
import { parseConfigDocument } from './config-document.ts'
import { findNearestWord } from './nearest-word.ts'
import { createConfigSectionsSchema } from './schema.ts'

/** The names of the configuration files in a directory. Without `--config`, the first one is read. */
export function listDefaultMirrorConfigFiles(directory: string, isForServer = false): string[] {
  return [
    ...(existsSync(join(directory, 'config.yaml')) ? ['config.yaml'] : []),
    ...(hasMirrorSettings(directory, 'config.yml', isForServer) ? ['config.yml'] : []),
  ]
}

/** The name of the file that is read without `--config`. It may not exist. */
export function findMirrorConfigFile(directory: string, isForServer = false): string {
  return listDefaultMirrorConfigFiles(directory, isForServer)[0] ?? 'config.yaml'
}

/**
 * Many other programs have a `config.yml`, so it counts only if most of its top-level keys are settings, even
 * misspelled ones. For a server, one such key is enough, because the defaults could open a mirror that was meant to be
 * sealed or private.
 */
export function hasMirrorSettings(directory: string, name: string, isForServer = false): boolean {
  const keys = readKeys(join(directory, name))
  const settings = keys.length === 0 ? [] : Object.keys(createConfigSectionsSchema(directory).shape)
  if (isForServer) return keys.some((key) => findNearestWord(key, settings) !== undefined)
  // For short words, an edit distance of two is not a typo.
  const isSetting = (key: string) => settings.includes(key) || (key.length > 5 && findNearestWord(key, settings))
  return keys.filter(isSetting).length > keys.length / 2
}

function readKeys(file: string): string[] {
  let text = ''
  try {
    text = decodeText(readFileSync(file))
    return Object.keys(Object(parseConfigDocument(text, file).settings))
  } catch {
    // A syntax error or a wrong encoding must not make a file pass for that of another program.
    return Array.from(text.replace(/[\0\ufffd]/g, '').matchAll(/^["']?([\w.-]+)["']?:/gm), ([, key = '']) => key)
  }
}
