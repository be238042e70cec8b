import { existsSync, readFileSync } from 'node:fs'
import { requires } from '../../prerequisites.ts'

const root = new URL('../../../../shared/vectors/', import.meta.url)

/** True if the folder of real public data stands beside the project. */
export const hasVectors = requires('../shared/vectors', existsSync(root))

/** A path of the vectors as a URL. */
export function vector(path: string): URL {
  return new URL(path, root)
}

/** The bytes of a file of the vectors. */
export function readVector(path: string): Buffer {
  return readFileSync(vector(path))
}
