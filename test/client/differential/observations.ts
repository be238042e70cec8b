import { hash } from 'node:crypto'
import { lstat, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type LaptopRunResult, LOCK_FILE } from '../laptop.ts'

/** Each file below a directory, with its mode and content. In a git directory, only `config` and `HEAD` count. */
export async function snapshotDirectory(directory: string): Promise<Record<string, string>> {
  const names = (await readdir(directory, { recursive: true })).filter(
    (name) => !/\.git\/(?!config$|HEAD$)|\.lock$|\.terragrunt-(?:source|module)-\w+$/.test(name),
  )
  const describeFile = async (name: string): Promise<[string, string]> => {
    const found = await lstat(join(directory, name))
    let content = found.isFile() ? await readFile(join(directory, name), 'latin1') : ''
    if (name.endsWith('.tfstate')) content = content.replace(/"lineage": ".*"/, '')
    // Clients list the modules in random order.
    if (name.endsWith('modules.json')) content = [...content].sort().join('')
    return [name, `${found.mode.toString(8)} ${name.endsWith(LOCK_FILE) ? content : hash('sha256', content)}`]
  }
  return Object.fromEntries(await Promise.all(names.map(describeFile)))
}

/** Without times, the source of a download, and whether the client found a version in the lock file. */
export function normalizeClientOutput({ stdout, stderr }: LaptopRunResult): string[] {
  return `${stdout}\n${stderr}`
    .replaceAll(/^[\d:.]{12} /gm, '')
    .replaceAll(/ \((?:unauthenticated|(?:self-)?signed.*?)\)/g, '')
    .replaceAll(
      /- (?:Finding latest version of|Finding|Reusing (?:previous version|version \S+) of) (\S+?)(?: .*|\.\.\.)$/gm,
      '- Selecting $1',
    )
    .replaceAll(
      /\w+ has (?:created a lock file|made some changes to the provider).*?(?=\n\n)/gs,
      'The lock file has changed',
    )
    .split('\n')
    .filter((line) => /\w/.test(line) && !/are signed by|provider signing|\/signing|: $/.test(line))
    .sort()
}
