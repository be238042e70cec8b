import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { describe, it } from 'vitest'
import { hasSharedData, sharedData } from '../../shared-data.ts'

/** The folder of the vectors, with the slash at its end. */
export const VECTORS_ROOT = sharedData('vectors/')
const isThere = hasSharedData('vectors')

/** A suite over real public data; skipped, loudly, where the data is not there. */
export function describeVectors(name: string, suite: () => void): void {
  if (isThere) describe(name, suite)
  // Vitest runs the body of a skipped suite too, and this one reads its data there.
  else describe.skip(name, () => it.skip('needs ../shared/vectors', () => undefined))
}

/** One vector as text; `.gz` is unpacked. */
export function readVector(path: string): string {
  const bytes = readFileSync(new URL(path, VECTORS_ROOT))
  return (path.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString('utf8')
}

/** One vector as JSON. */
export function readJsonVector(path: string): unknown {
  return JSON.parse(readVector(path))
}
