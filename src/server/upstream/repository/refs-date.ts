import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const FILE = 'refs-seen-at'

/** As `Bundle.seenAt`, for a copy. Undefined if the copy got its refs from a bundle without that date, or from an older release. */
export async function readRefsDate(copy: string): Promise<number | undefined> {
  return Number(await readFile(join(copy, FILE), 'utf8').catch(() => '')) || undefined
}

/** A date in the future is not kept, because it would outrank every later export. */
export async function writeRefsDate(copy: string, seenAt: number | undefined): Promise<void> {
  const file = join(copy, FILE)
  const forget = () => rm(file, { force: true })
  // A full disk must not fail an update that has succeeded.
  await (seenAt === undefined ? forget() : writeFile(file, String(Math.min(seenAt, Date.now()))).catch(forget))
}
