import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import {
  parsePackageHash,
  parseSha256,
  parseSha256OrThrow,
  toZhHash,
} from '../../../src/terraform/protocol/package-hash.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'

const HEX = '61ad9739e7d6fca8fddef269cb2ba7285f0632f5f27660755662550e1f69e4bb'

describe('parseSha256', () => {
  it('converts a digest to lower case', () => {
    expect(parseSha256(HEX.toUpperCase())).toBe(HEX)
    expect(toZhHash(parseSha256OrThrow(HEX))).toBe(`zh:${HEX}`)
  })

  it.each(['', HEX.slice(1), `${HEX}0`, `${HEX}\n`, ` ${HEX}`, `g${HEX.slice(1)}`])(
    'rejects the invalid SHA-256 digest %j',
    (text) => {
      expect(parseSha256(text)).toBeUndefined()
      expect(catchMirrorError(() => parseSha256OrThrow(text)).code).toBe('INVALID_ADDRESS')
    },
  )
})

it('parseSha256OrThrow returns a canonical digest or throws INVALID_ADDRESS, quickly even for a megabyte', () => {
  const text = fc.oneof(fc.string(), fc.stringMatching(/^[0-9a-fA-F]{63,65}$/))
  fc.assert(
    fc.property(text, (input) => {
      const digest = resultOrMirrorError(() => parseSha256OrThrow(input))
      if (isMirrorError(digest)) return digest.is('INVALID_ADDRESS')
      expect(digest).toBe(input.toLowerCase())
      expect([parseSha256(digest), parsePackageHash(toZhHash(digest))]).toEqual([digest, `zh:${digest}`])
      return true
    }),
  )
  for (const long of ['a'.repeat(1e6), ' '.repeat(1e6)]) {
    expect(measureCpuMs(() => catchMirrorError(() => parseSha256OrThrow(long)))).toBeLessThan(2000)
  }
})

describe('parsePackageHash', () => {
  it('lower-cases zh hashes, keeps h1 hashes, and rejects other schemes', () => {
    expect(parsePackageHash(`zh:${HEX.toUpperCase()}`)).toBe(`zh:${HEX}`)
    expect(parsePackageHash('h1:yZ6W9xVRg/J+CsYC5zefHGnaygOxVVCk34uidFslHV4=')).toBe(
      'h1:yZ6W9xVRg/J+CsYC5zefHGnaygOxVVCk34uidFslHV4=',
    )
    for (const text of ['', HEX, `sha256:${HEX}`, `h2:${HEX}`, 'h1:', 'h1:yZ6W', 'zh:', `ZH:${HEX}`])
      expect(parsePackageHash(text)).toBeUndefined()
  })

  it('parses a package hash idempotently, and handles a megabyte quickly', () => {
    const text = fc.oneof(
      fc.string(),
      fc.stringMatching(/^zh:[0-9a-fA-F]{64}$/),
      fc.stringMatching(/^h1:[a-zA-Z0-9+/]{43}=$/),
    )
    fc.assert(
      fc.property(text, (input) => {
        const hash = parsePackageHash(input)
        if (hash !== undefined) expect(parsePackageHash(hash)).toBe(hash)
      }),
    )
    expect(measureCpuMs(() => parsePackageHash(`zh:${'a'.repeat(1e6)}`))).toBeLessThan(2000)
    expect(measureCpuMs(() => parsePackageHash(`h1:${'a'.repeat(1e6)}`))).toBeLessThan(2000)
  })
})
