import { existsSync, fstatSync, openSync, readdirSync, readSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { MirrorError } from '../errors.ts'

/**
 * `npm install --global` replaces the program's directory under a running mirror. The directory disappears briefly, and
 * then has another version's files under the same names.
 */

const DIRECTORY = new URL('./', import.meta.url)
/** It is loaded on first use, and is not in the bundle. */
const OPENPGP = 'openpgp'

/**
 * Opens the bundle's files, and loads code from these descriptors from now on. Unlike loading everything at startup,
 * this costs no memory. Threads and child processes still start from the directory. Does nothing when run from source.
 */
export function keepOwnCodeFilesOpen(): void {
  if (import.meta.url.endsWith('.ts')) return
  const pinned = new Map<string, number>()
  const urls = new Map<string, string>()
  const pin = (specifier: string): void => {
    const url = import.meta.resolve(specifier)
    pinned.set(url, openSync(new URL(url), 'r'))
    urls.set(specifier, url)
  }
  for (const name of readdirSync(DIRECTORY)) if (name.endsWith('.js')) pin(`./${name}`)
  pin(OPENPGP)
  registerHooks({
    resolve(specifier, context, next) {
      const url = context.parentURL?.startsWith(DIRECTORY.href) ? urls.get(specifier) : undefined
      return url === undefined ? next(specifier, context) : { url, format: 'module', shortCircuit: true }
    },
    load(url, context, next) {
      const descriptor = pinned.get(url)
      if (descriptor === undefined) return next(url, context)
      const source = Buffer.alloc(fstatSync(descriptor).size)
      readSync(descriptor, source, { position: 0 })
      return { format: 'module', source, shortCircuit: true }
    },
  })
}

/** False while threads and child processes cannot start. */
export function areOwnCodeFilesPresent(): boolean {
  return existsSync(new URL(import.meta.url))
}

/** The error to report if a thread failed because its code is missing, which says nothing about its input. */
export function toOwnCodeMissingError(error: Error): MirrorError<'PROGRAM_MISSING'> | undefined {
  if (!('code' in error) || !String(error.code).endsWith('MODULE_NOT_FOUND')) return undefined
  const message = 'the program files of this mirror are being replaced, or were moved; try again, or restart the mirror'
  return new MirrorError('PROGRAM_MISSING', message, {}, error)
}
