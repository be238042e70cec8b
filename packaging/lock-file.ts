import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from './bundle.ts'

/** The entry of one installed package in `package-lock.json`. */
export interface LockedNpmPackage {
  readonly version: string
  /** `sha512-` and base64. */
  readonly integrity: string
  readonly license?: string
  readonly dependencies?: Readonly<Record<string, string>>
}

/** All packages in the lock file, keyed by directory, such as `node_modules/zod`. */
export function readNpmLockFile(): Readonly<Record<string, LockedNpmPackage>> {
  const text = readFileSync(join(PROJECT_ROOT, 'package-lock.json'), 'utf8')
  return (JSON.parse(text) as { packages: Record<string, LockedNpmPackage> }).packages
}

/** @throws Error if the lock file has no such package */
export function getLockedNpmPackage(directory: string): LockedNpmPackage {
  const found = readNpmLockFile()[directory]
  if (found === undefined) throw new Error(`package-lock.json has no ${directory}; run npm install`)
  return found
}

/** Returns `@hono/node-server` for `node_modules/@hono/node-server`, even if that directory is nested. */
export function getNpmPackageName(directory: string): string {
  return directory.slice(directory.lastIndexOf('node_modules/') + 'node_modules/'.length)
}
