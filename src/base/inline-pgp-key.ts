/** Whether an entry of `trustedExportKeys` is the key itself, and not the path of a file. */
export function isInlinePgpKey(entry: string): boolean {
  return entry.includes('-----BEGIN PGP')
}
