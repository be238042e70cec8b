import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import type { TarEntry } from '../../../base/files/tar.ts'
import { MAX_MODULE_HCL_FILE_BYTES } from '../../../terraform/hcl/module-configuration.ts'
import { hasLfsRule, MAX_LFS_POINTER_BYTES, parseLfsPointer } from '../../../terraform/protocol/git-lfs.ts'

/** Finds a Git LFS pointer in a module's archive while it is read. */
export class LfsPointerFinder {
  #path: string | undefined
  #hasRule = false

  async add({ name, size, content }: TarEntry): Promise<void> {
    if (posix.basename(name) === '.gitattributes' && size <= MAX_MODULE_HCL_FILE_BYTES)
      this.#hasRule ||= hasLfsRule(await text(content))
    else if (size < MAX_LFS_POINTER_BYTES && parseLfsPointer(await text(content))) this.#path ??= name
  }

  /** The path of the first pointer. Undefined without an LFS rule, because git then leaves the pointers too. */
  get path(): string | undefined {
    return this.#hasRule ? this.#path : undefined
  }
}
