import { type Platform, toPlatform } from './platform.ts'
import { parseVersion, type Version } from './versions/version.ts'

/** The role of a file in a provider release, according to its name. */
export interface ParsedReleaseFileName {
  readonly role: 'package' | 'sums' | 'signature' | 'manifest'
  /** Undefined for a plain `SHA256SUMS` or `SHA256SUMS.sig`, which belongs to the packages beside it. */
  readonly release?: { readonly type: string; readonly version: Version; readonly spelling: string }
  /** Set only for a package. */
  readonly platform?: Platform
}

/** For messages. */
export const PROVIDER_ZIP_NAME_TEMPLATE = 'terraform-provider-TYPE_VERSION_OS_ARCH.zip'

const FILE_NAME =
  /^(?:terraform-provider-(?<type>[^\s/\\\p{Cc}]+)_(?<spelling>v?\d[^_]*)_)?(?:(?<os>[a-z0-9]+)_(?<arch>[a-z0-9]+)\.zip|(?<sums>SHA256SUMS|checksums\.txt)(?<signature>\.sig)?|manifest\.json)$/iu

/** Parses a name as GoReleaser and `providers mirror` write it, ignoring case. Undefined for any other name. */
export function parseReleaseFileName(name: string): ParsedReleaseFileName | undefined {
  const groups = name.length > 255 ? undefined : FILE_NAME.exec(name)?.groups
  if (groups === undefined) return undefined
  const { type, spelling, os, arch, sums } = groups
  const role = getFileRole(groups)
  if (type === undefined || spelling === undefined) return sums === undefined ? undefined : { role }
  const version = parseVersion(spelling.replace(/^v/i, ''))
  if (version === undefined) return undefined
  const release = { type: type.toLowerCase(), version, spelling }
  if (role !== 'package') return { role, release }
  const platform = toPlatform(os?.toLowerCase(), arch?.toLowerCase())
  return platform && { role, release, platform }
}

/** The role according to the groups that `FILE_NAME` matched. */
function getFileRole({ os, sums, signature }: Record<string, string | undefined>): ParsedReleaseFileName['role'] {
  if (signature !== undefined) return 'signature'
  if (sums !== undefined) return 'sums'
  return os === undefined ? 'manifest' : 'package'
}

/** The file names in the text of a SHA256SUMS, which is not validated. */
export function listFilesInChecksums(sums: string): string[] {
  return sums.split('\n').flatMap((line) => /^\S+ +\*?(.+)/.exec(line.trim())?.[1] ?? [])
}

/** True for a file or directory that tools leave in a module. These are never served: state contains secrets. */
export function isStateOrToolFile(name: string): boolean {
  return isStateFile(name) || /^(?:\.git|\.terraform|\.terragrunt-cache|__MACOSX|\.DS_Store|\._.*)$/.test(name)
}

/** False for configuration and templates that are named after state, such as `main.tfstate.tf`. */
export function isStateFile(name: string): boolean {
  return /\.tfstate(?:\.|$)/.test(name) && !/\.(?:(?:tf|tofu)(?:\.json)?|tftpl|tpl)$/.test(name)
}

/**
 * The directories that enclose all files of a module, with a final slash; empty if there are none. The mirror serves a
 * module without them. A package that has only submodules keeps its `modules/`, which callers name in their sources.
 */
export function findModuleWrapperDirectory(paths: readonly string[]): string {
  let enclosing = ''
  for (const name of paths[0]?.split('/').slice(0, -1) ?? []) {
    if (name === 'modules' || !paths.every((path) => path.startsWith(`${enclosing}${name}/`))) break
    enclosing += `${name}/`
  }
  return enclosing
}
