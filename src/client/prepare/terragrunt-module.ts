import { hash } from 'node:crypto'
import { sep } from 'node:path'
import type { ExecSession } from '../exec/session.ts'

/* Which `tfr:///` module Terragrunt has put in a directory. It names that directory after the SHA-1 of the source. */

const DIRECTORY_NAME = /^[\w-]{27}$/

export async function rememberTerragruntModuleDownload(
  session: ExecSession,
  { registry, address, version }: { registry: string; address: string; version: string },
): Promise<void> {
  await session.storeResult(
    `tfr ${hash('sha1', `tfr:///${address}`, 'base64url')}`,
    `${registry}/${address} ${version}`,
  )
}

/** The module that has come through this session and contains `path`. `directory` is the top of its package. */
export async function findTerragruntModuleDownload(
  session: ExecSession,
  path: string,
): Promise<{ source: string; version: string; directory: string } | undefined> {
  const names = path.split(sep)
  for (const [index, name] of names.entries()) {
    const [source, version] = (DIRECTORY_NAME.test(name) && (await session.loadResult(`tfr ${name}`))?.split(' ')) || []
    if (source && version) return { source, version, directory: names.slice(0, index + 1).join(sep) }
  }
  return undefined
}
