import { Readable } from 'node:stream'
import { packTar, type TarInputFile } from '../../base/files/tar.ts'
import { CommandError } from '../../command-line/command-error.ts'
import type { ModuleCodeValidationFindings } from '../../terraform/hcl/module-check.ts'

export interface FileToPublish {
  readonly size: number
  readonly executable: boolean
  read(): AsyncIterable<Uint8Array>
}

/** Something that was found and is not uploaded. A path that ends in a slash stands for a whole directory. */
export interface PathExcludedFromPublish {
  readonly path: string
  readonly reason: string
  /** True if no one could expect it to be published. */
  readonly isRoutine: boolean
}

/** One version as it would be published, and what is wrong with it. */
export interface ReleaseToPublish extends ModuleCodeValidationFindings {
  /** By path. */
  readonly files: ReadonlyMap<string, FileToPublish>
  readonly leftOut: readonly PathExcludedFromPublish[]
}

export function packReleaseAsTar({ files }: ReleaseToPublish): Readable {
  function* list(): Generator<TarInputFile> {
    for (const [name, { size, executable, read }] of files)
      yield { name, size, mode: executable ? 0o755 : 0o644, content: read() }
  }
  return Readable.from(packTar(list()), { objectMode: false })
}

/** @throws CommandError if `work` fails */
export function wrapFileReadError<T>(path: string, work: Promise<T>): Promise<T> {
  return work.catch((error: Error) => {
    throw new CommandError(`cannot read ${path}: ${error.message}`, { cause: error })
  })
}
