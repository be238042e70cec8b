import { type FileKind, kindOfFile } from './file-names.ts'
import { readLock, readRootModule } from './module-needs.ts'
import type { Reading } from './needs.ts'
import type { Directory } from './source-tree.ts'
import { readStack } from './stack-needs.ts'
import { readUnit, readUnitStack } from './terragrunt/needs.ts'

/** The kinds of files that make their directory a configuration. */
export const ROOT_FILES: readonly FileKind[] = ['module', 'lock', 'stack', 'terragruntUnit', 'terragruntStack']

/**
 * Reads what `init` installs in a directory, whether it is a root module, a Terraform Stack, or a Terragrunt unit or
 * stack. What cannot be understood becomes a problem of the reading, and costs nothing else.
 * @throws the reason of the signal
 */
export async function readRoot(directory: Directory, reading: Reading): Promise<void> {
  const kinds = new Set((await directory.tree.files.list(directory.path))?.map(kindOfFile))
  if (kinds.has('stack')) {
    reading.needs.clients.add('terraform')
    await readStack(directory, reading)
  }
  if (kinds.has('terragruntStack')) await readUnitStack(directory, reading)
  if (!kinds.has('terragruntUnit')) return await readRootModule(directory, reading)
  // The lock file tells the client before the module of the unit is fetched, and counts even if that fails.
  if (kinds.has('lock')) readLock(directory, reading)
  await readUnit(directory, reading)
}
