import { createWriteStream } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import { writeUserFileAtomically } from '../../base/files/replace-user-file.ts'
import { CommandError } from '../../command-line/command-error.ts'

/**
 * Writes the whole stream.
 * @throws CommandError, or any error from `bytes`
 */
export type ExportOutputWriter = (bytes: AsyncIterable<Uint8Array>) => Promise<void>

/**
 * Opens the destination of a large output, or standard output for `-`. A regular file is written atomically, a link is
 * followed, and a pipe or device is written directly.
 * @throws CommandError for a directory
 */
export async function openOutputFileOrStdout(name: string): Promise<ExportOutputWriter> {
  if (name === '-') return withErrorMessage(name, (bytes) => pipeline(bytes, process.stdout, { end: false }))
  const path = await realpath(name).catch(() => name)
  const stats = await stat(path).catch(() => undefined)
  if (stats?.isDirectory()) throw new CommandError(`${name} is a directory: name a file`)
  const isFile = stats === undefined || stats.isFile()
  return withErrorMessage(name, (bytes) =>
    isFile ? writeUserFileAtomically(path, bytes) : pipeline(bytes, createWriteStream(path)),
  )
}

function withErrorMessage(name: string, write: ExportOutputWriter): ExportOutputWriter {
  return async (bytes) => {
    try {
      await write(bytes)
    } catch (error) {
      if (error instanceof CommandError) throw error
      const { code, message } = error as NodeJS.ErrnoException
      const reason = code === 'EPIPE' ? 'the pipe was closed' : message
      throw new CommandError(`cannot write ${name === '-' ? 'to standard output' : name}: ${reason}`, { cause: error })
    }
  }
}
