import type { FileHandle } from 'node:fs/promises'
import { isDecompressionBomb, MAX_COMPRESSION_RATIO } from '../../base/files/expansion-limit.ts'
import { invalidModuleError } from './invalid-module.ts'

export interface UnpackSpoolFileOffset {
  readonly offset: number
}

export interface ModuleUnpackLimits {
  readonly unpackedBytes: number
  readonly files: number
}

/** Writes all bytes. On a nearly full disk, `write` may write only some of them without an error. */
export async function writeAllBytes(handle: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length; ) {
    done += (await handle.write(bytes, done, bytes.length - done, position + done)).bytesWritten
  }
}

/** Writes the contents of all files of an archive into one file, so that they can be read in any order later. */
export class UnpackSpoolFile {
  readonly #handle: FileHandle
  readonly #limits: ModuleUnpackLimits
  readonly #packedBytes: number
  #size = 0

  /** The caller closes the handle. `packedBytes` is the size of the archive. */
  constructor(handle: FileHandle, { limits, packedBytes }: { limits: ModuleUnpackLimits; packedBytes: number }) {
    this.#handle = handle
    this.#limits = limits
    this.#packedBytes = packedBytes
  }

  /** @throws MirrorError `MODULE_INVALID` if a file of `size` bytes would exceed the limits */
  assertRoomFor(size: number): void {
    assertUnpackedSize(this.#size + size, this.#packedBytes, this.#limits)
  }

  /**
   * Appends one file.
   * @throws MirrorError `MODULE_INVALID` beyond the limits
   */
  async add(content: AsyncIterable<Uint8Array>): Promise<UnpackSpoolFileOffset & { size: number }> {
    const offset = this.#size
    for await (const bytes of content) {
      this.#size += bytes.length
      assertUnpackedSize(this.#size, this.#packedBytes, this.#limits)
      await writeAllBytes(this.#handle, bytes, this.#size - bytes.length)
    }
    return { offset, size: this.#size - offset }
  }
}

/** @throws MirrorError `MODULE_INVALID` if an archive of `packedBytes` must not unpack to `size` bytes */
export function assertUnpackedSize(size: number, packedBytes: number, { unpackedBytes }: ModuleUnpackLimits): void {
  if (size > unpackedBytes) throw invalidModuleError(`it unpacks to more than ${unpackedBytes} bytes`)
  if (isDecompressionBomb(size, packedBytes)) {
    throw invalidModuleError(`it unpacks to more than ${MAX_COMPRESSION_RATIO} times its size`)
  }
}
