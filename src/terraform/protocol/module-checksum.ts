import { posix } from 'node:path'
import { stripUrlLogin } from '../../base/net/basic-auth.ts'

export interface ModuleArchiveChecksum {
  readonly algorithm: 'md5' | 'sha1' | 'sha256' | 'sha512'
  /** Lower-case hexadecimal. */
  readonly hex: string
}

/** The parameter `checksum` of a source: a digest, or the URL of a file that lists digests. */
export type ModuleSourceChecksum = ModuleArchiveChecksum | { readonly listedIn: URL }

const ALGORITHMS_BY_LENGTH: ReadonlyMap<number, ModuleArchiveChecksum['algorithm']> = new Map([
  [32, 'md5'],
  [40, 'sha1'],
  [64, 'sha256'],
  [128, 'sha512'],
])

/** Reads the decoded `sha256:HEX`, `HEX` or `file:URL`. Undefined for everything else. */
export function parseSourceChecksum(text: string): ModuleSourceChecksum | undefined {
  if (!text.startsWith('file:')) return parseDigest(text)
  const url = URL.parse(text.slice('file:'.length))
  if (url === null || !/^https?:$/.test(url.protocol)) return undefined
  return { listedIn: stripUrlLogin(url) }
}

/** Formats the value of the parameter, with escapes. */
export function formatSourceChecksum(checksum: ModuleSourceChecksum): string {
  return 'hex' in checksum
    ? `${checksum.algorithm}:${checksum.hex}`
    : `file:${encodeURIComponent(checksum.listedIn.href)}`
}

/**
 * As in clients, a line is `HEX`, `HEX NAME` or `SHA256 (NAME) = HEX`, and the name may have a path. The first matching
 * line wins.
 */
export function findModuleDigestInChecksumFile(
  list: string,
  { listedIn, archive }: { listedIn: URL; archive: URL },
): ModuleArchiveChecksum | undefined {
  const path = archive.pathname
  const names = [posix.basename(path), posix.relative(posix.dirname(listedIn.pathname), path), path]
  for (const line of list.split('\n')) {
    const { name, digest } = readLine(line)
    if (digest !== undefined && (name === undefined || names.includes(name))) return digest
  }
  return undefined
}

function readLine(line: string): { name?: string | undefined; digest?: ModuleArchiveChecksum | undefined } {
  const [first = '', second, third, fourth, ...rest] = line.trim().split(/\s+/)
  if (rest.length > 0) return {}
  if (fourth !== undefined)
    return { name: second?.replace(/^\((.*)\)$/, '$1'), digest: parseDigest(`${first}:${fourth}`) }
  // The mark before a name says how the file was read.
  return third === undefined ? { name: second?.replace(/^[*?]?(?:\.\/)?/, ''), digest: parseDigest(first) } : {}
}

function parseDigest(text: string): ModuleArchiveChecksum | undefined {
  const [, named, hex = ''] = /^(?:(md5|sha1|sha256|sha512):)?([0-9a-f]+)$/.exec(text.toLowerCase()) ?? []
  const algorithm = ALGORITHMS_BY_LENGTH.get(hex.length)
  return algorithm !== undefined && (named === undefined || named === algorithm) ? { algorithm, hex } : undefined
}
