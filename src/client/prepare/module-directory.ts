import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { RemoteModuleCall } from '../../terraform/hcl/requirement-scan.ts'
import { splitModuleSource } from '../../terraform/protocol/module-source-parts.ts'
import type { ExecSession } from '../exec/session.ts'

/** Finds installed modules that are not in `modules.json`. Terraform 1.15 does not write it if any module fails. */

/** A registry may place a module in a directory of its package. */
export async function recordExecModuleSubdirectory(
  session: ExecSession,
  address: string,
  location: string,
): Promise<void> {
  const { subfolder } = splitModuleSource(location)
  if (subfolder !== '') await session.storeResult(`directory of ${address}`, subfolder)
}

/** The called directory, if its package was downloaded after `modules.json` was written. */
export async function findUnrecordedModuleDirectory(
  { key, source }: RemoteModuleCall,
  {
    address,
    dataDirectory,
    session,
  }: { address: string | undefined; dataDirectory: string; session: Pick<ExecSession, 'loadResult'> },
): Promise<string | undefined> {
  if (key === undefined) return undefined
  const top = join(dataDirectory, 'modules', key)
  // Clients that do write the file can leave a clone at the wrong ref behind.
  if ((await changedAt(top)) <= (await changedAt(join(dataDirectory, 'modules', 'modules.json')))) return undefined
  const inner = join(top, (await session.loadResult(`directory of ${address}`)) ?? '')
  return join((await changedAt(inner)) > 0 ? inner : top, splitModuleSource(source).subfolder)
}

/** 0 if the path does not exist. */
async function changedAt(path: string): Promise<number> {
  return (await stat(path).catch(() => undefined))?.ctimeMs ?? 0
}
