import { readFileSync } from 'node:fs'
import { hasSharedData, sharedData } from '../../shared-data.ts'

const root = sharedData('vectors/')

/** True if the directory of real public data exists next to the project. */
export const hasTestVectors = hasSharedData('vectors')

export function testVectorUrl(path: string): URL {
  return new URL(path, root)
}

export function readTestVectorBytes(path: string): Buffer {
  return readFileSync(testVectorUrl(path))
}
