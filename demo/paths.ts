import { glob } from 'node:fs/promises'

/** The sorted paths below `cwd` that match a pattern. Empty if the directory does not exist. */
export async function globSorted(pattern: string, cwd: string): Promise<string[]> {
  const paths: string[] = []
  for await (const path of glob(pattern, { cwd })) paths.push(path)
  return paths.sort()
}
