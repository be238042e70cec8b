import { MirrorStatistics } from '../../admin-api/inventory.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import {
  findDetachedExportSignatureFiles,
  readDetachedExportSignatures,
} from '../../terraform/verify/signature-files.ts'
import type { AdminClient } from '../api/client.ts'

/**
 * The signature to send with each file, encoded for the API. A `named` signature is always sent, so a mirror that
 * cannot verify it rejects the import. A signature found next to an export is sent only if the mirror requires one.
 * @throws MirrorError `EXPORT_UNVERIFIED`, CommandError
 */
export async function loadImportSignatures(
  client: AdminClient,
  files: readonly string[],
  named: string | undefined,
): Promise<Map<string, string>> {
  const signatures = new Map<string, string>()
  for (const file of files) {
    const paths = named === undefined ? await findRequired(client, file) : [named]
    const signature = await readDetachedExportSignatures(paths)
    if (signature !== undefined) signatures.set(file, Buffer.from(signature).toString('base64url'))
  }
  return signatures
}

async function findRequired(client: AdminClient, file: string): Promise<string[]> {
  const paths = file === '-' ? [] : await findDetachedExportSignatureFiles(file)
  if (paths.length === 0) return paths
  const schema = MirrorStatistics.pick({ requiresSignedImports: true })
  if ((await client.request({ path: ['stats'], schema })).requiresSignedImports) return paths
  printNotice(
    `warning: not verifying ${paths.join(' or ')}, because the mirror at ${client.name} has no trustedExportKeys`,
  )
  return []
}
