import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { formatPlatform, parsePlatform, toPlatform } from '../../../src/terraform/protocol/platform.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'

describe('parsePlatform', () => {
  it.each(['linux_amd64', 'darwin_arm64', 'windows_386', 'plan9_arm', 'solaris_amd64'])(
    'accepts the platform %s',
    (text) => {
      expect(formatPlatform(parsePlatform(text))).toBe(text)
    },
  )

  it.each([
    '',
    '_',
    'linux',
    'linux_',
    '_amd64',
    'Linux_amd64',
    'linux_amd64_',
    'linux_amd64_v1',
    'li-nux_a',
    'linux_amd64\n',
    `${'a'.repeat(33)}_b`,
  ])('rejects the malformed platform %j', (text) => {
    expect(catchMirrorError(() => parsePlatform(text)).code).toBe('INVALID_ADDRESS')
  })

  it('is the inverse of formatPlatform, throws only MirrorError, and handles a megabyte quickly', () => {
    fc.assert(
      fc.property(fc.oneof(fc.string(), fc.stringMatching(/^[a-z0-9]{1,9}_[a-z0-9_]{1,9}$/)), (text) => {
        const platform = resultOrMirrorError(() => parsePlatform(text))
        if (!isMirrorError(platform)) expect(formatPlatform(platform)).toBe(text)
      }),
    )
    expect(measureCpuMs(() => resultOrMirrorError(() => parsePlatform('_'.repeat(1e6))))).toBeLessThan(2000)
    expect(measureCpuMs(() => resultOrMirrorError(() => parsePlatform('a'.repeat(1e6))))).toBeLessThan(2000)
  })
})

describe('toPlatform', () => {
  it('returns undefined if the OS or the architecture is invalid', () => {
    expect(toPlatform('linux', 'amd64')).toEqual({ os: 'linux', arch: 'amd64' })
    for (const [os, arch] of [
      ['linux', undefined],
      [null, 'amd64'],
      ['linux_x', 'y'],
      ['linux', ''],
      [1, 2],
    ]) {
      expect(toPlatform(os, arch)).toBeUndefined()
    }
  })
})
