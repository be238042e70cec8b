import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { describe, it } from 'vitest'
import { hasSharedData, sharedData } from '../../shared-data.ts'

/** Ends with a slash. */
export const TEST_VECTORS_DIRECTORY = sharedData('vectors/')
const hasVectors = hasSharedData('vectors')

/** A suite that uses real public data. It is visibly skipped if the data is missing. */
export function describeWithTestVectors(name: string, suite: () => void): void {
  if (hasVectors) describe(name, suite)
  // Vitest also runs the body of a skipped suite, and `suite` would read the data.
  else
    describe.skip(name, () =>
      it.skip('is skipped because the test data in ../shared/vectors is missing', () => undefined),
    )
}

/** One vector as text; `.gz` is unpacked. */
export function readTestVector(path: string): string {
  const bytes = readFileSync(new URL(path, TEST_VECTORS_DIRECTORY))
  return (path.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString('utf8')
}

export function readJsonTestVector(path: string): unknown {
  return JSON.parse(readTestVector(path))
}
