import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { prefers, requires } from './prerequisites.ts'

const ROOT = new URL('../../shared/', import.meta.url)

/** A file or directory of the test data that is kept beside this repository. It may not exist. */
export function sharedData(path: string): URL {
  return new URL(path, ROOT)
}

/** {@link requires} for a part of that data. A clone without any of the data only skips tests, in CI too. */
export function hasSharedData(path: string): boolean {
  const check = existsSync(ROOT) ? requires : prefers
  return check(`../shared/${path}`, existsSync(sharedData(path)))
}

// For shell scripts: `node test/shared-data.ts PATH` prints the full path, or nothing if its tests are to be skipped.
if (import.meta.main) {
  const path = process.argv[2] ?? ''
  if (hasSharedData(path)) console.log(fileURLToPath(sharedData(path)))
}
