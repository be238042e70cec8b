import { join, sep } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { readTerragruntUnits } from '../exec/terragrunt-units.ts'
import { readSmallRegularFile } from './declared-providers.ts'

const CACHE = `${sep}.terragrunt-cache${sep}`

/**
 * Returns a function that makes a `FILE:LINE` of the root module in `directory` absolute. In Terragrunt's cache, it
 * names the file of the unit or of its local source that has the same path and text. A generated or downloaded file has
 * no such original.
 */
export async function createOriginalFileLocator(
  directory: string,
  env: NodeJS.ProcessEnv,
): Promise<(place: string) => string> {
  const index = directory.lastIndexOf(CACHE)
  const units = index < 0 ? [] : await readTerragruntUnits(directory.slice(0, index), { isRecursive: false, env })
  const sources = units.flatMap((unit) => [unit.directory, ...unit.localDirectories])
  return (place) => {
    const read = (parent: string) =>
      tryOrUndefined(() => readSmallRegularFile(join(parent, place.replace(/:\d+$/, ''))))
    const text = read(directory)
    const original = text === undefined ? undefined : sources.find((source) => read(source) === text)
    return join(original ?? directory, place)
  }
}
