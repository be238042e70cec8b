import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import { getErrorMessage, isMirrorError, MirrorError } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { ZipReader } from '../../base/files/zip.ts'
import { CommandError } from '../../command-line/command-error.ts'
import type { Platform } from '../../terraform/protocol/platform.ts'
import { executableName } from '../../terraform/protocol/programs.ts'
import { writeFileConcurrencySafe } from '../shared-file.ts'
import type { SignedProgramArchive } from './signed-release.ts'

/**
 * Installs the program from a verified archive, and returns its path. A previous copy is replaced atomically, so it
 * keeps working if this fails. Other entries of a zip are not read.
 * @throws MirrorError `ARCHIVE_UNSAFE`; CommandError
 */
export async function installExecutable(
  { program, filename }: SignedProgramArchive,
  { file, directory, platform }: { file: string; directory: string; platform: Platform },
): Promise<string> {
  const name = executableName(program.name, platform)
  const path = join(directory, name)
  try {
    await writeFileConcurrencySafe(path, program.isZipped ? readEntry(file, name, filename) : streamFile(file), 0o755)
    return path
  } catch (cause) {
    if (isMirrorError(cause)) throw cause
    const mayRun = platform.os === 'windows' ? 'end the program if it is running, or ' : ''
    const remedy = `${mayRun}choose another directory with --dir`
    throw new CommandError(`cannot install ${path} (${getErrnoCode(cause) ?? getErrorMessage(cause)}); ${remedy}`, {
      cause,
    })
  }
}

async function* streamFile(file: string): AsyncGenerator<Uint8Array> {
  yield* createReadStream(file)
}

async function* readEntry(file: string, name: string, filename: string): AsyncGenerator<Uint8Array> {
  let reason = `it has no file "${name}"`
  try {
    await using zip = await ZipReader.open(file)
    for await (const entry of zip.entries()) {
      const isLink = ((entry.externalFileAttributes >>> 16) & 0o170000) === 0o120000
      if (entry.fileNameRaw.toString() === name && !isLink) return yield* zip.read(entry)
    }
  } catch (error) {
    reason = getErrorMessage(error)
  }
  throw new MirrorError('ARCHIVE_UNSAFE', `${filename} cannot be installed: ${reason}`, { filename, reason })
}
