import { readFileSync } from 'node:fs'
import { hasSharedData, sharedData } from '../../shared-data.ts'

const root = sharedData('vectors/')

/** True if the directory of real public data exists next to the project. */
export const hasVectors = hasSharedData('vectors')

export function vector(path: string): URL {
  return new URL(path, root)
}

export function readVector(path: string): Buffer {
  return readFileSync(vector(path))
}
