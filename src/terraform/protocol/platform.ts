import { MirrorError } from '../../base/errors.ts'

/** An operating system and an architecture in Go's names, e.g. `linux` and `amd64`. Open sets: any word is accepted. */
export interface Platform {
  readonly os: string
  readonly arch: string
}

const WORD = /^[a-z0-9]{1,32}$/

/**
 * Parses `linux_amd64`. Letter case is not folded: clients send lower case only.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export function parsePlatform(text: string): Platform {
  const platform = tryParsePlatform(text)
  if (platform === undefined) {
    throw new MirrorError('INVALID_ADDRESS', `not a platform: ${JSON.stringify(text.slice(0, 80))}; expected OS_ARCH`, {
      input: text.slice(0, 80),
      reason: 'expected OS_ARCH',
    })
  }
  return platform
}

/** Builds a platform from two JSON values. Returns undefined if either is not a valid name. */
export function toPlatform(os: unknown, arch: unknown): Platform | undefined {
  const isValid = typeof os === 'string' && typeof arch === 'string' && WORD.test(os) && WORD.test(arch)
  return isValid ? { os, arch } : undefined
}

/** Like `parsePlatform`, but returns undefined for invalid text. */
export function tryParsePlatform(text: string): Platform | undefined {
  const [os, arch, ...rest] = text.split('_', 3)
  return rest.length > 0 ? undefined : toPlatform(os, arch)
}

/** Prints `linux_amd64`; the inverse of `parsePlatform`. */
export function formatPlatform(platform: Platform): string {
  return `${platform.os}_${platform.arch}`
}

/** Splits each value of a repeatable option at its commas. Does not validate the parts. */
export function splitPlatformLists(values: readonly string[]): string[] {
  return values.flatMap((value) => value.split(',')).map((part) => part.trim())
}
