import { readFileSync } from 'node:fs'
import { hasSharedData, sharedData } from '../../shared-data.ts'

const root = sharedData('vectors/')

/** True if the folder of real public data stands beside the project. */
export const hasVectors = hasSharedData('vectors')

/** A path of the vectors as a URL. */
export function vector(path: string): URL {
  return new URL(path, root)
}

/** The bytes of a file of the vectors. */
export function readVector(path: string): Buffer {
  return readFileSync(vector(path))
}
