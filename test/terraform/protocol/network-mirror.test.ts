import { describe, expect, it } from 'vitest'
import { buildMirrorIndexJson, buildMirrorVersionJson } from '../../../src/terraform/protocol/network-mirror.ts'
import {
  type PackageHash,
  parsePackageHash,
  parseSha256OrThrow,
  toZhHash,
} from '../../../src/terraform/protocol/package-hash.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'

function h1(letter: string): PackageHash {
  const hash = parsePackageHash(`h1:${letter.repeat(43)}=`)
  if (hash === undefined) throw new Error('not a hash')
  return hash
}

const zh = toZhHash(parseSha256OrThrow('a'.repeat(64)))
const linux = parsePlatform('linux_amd64')
const darwin = parsePlatform('darwin_arm64')

describe('buildMirrorIndexJson', () => {
  it('lists each version once, ascending', () => {
    const versions = ['1.10.0', '1.9.0', '1.9.0-beta.1', '1.9.0+b1', '1.10.0'].map(parseVersionOrThrow)
    expect(JSON.stringify(buildMirrorIndexJson(versions))).toBe(
      '{"versions":{"1.9.0-beta.1":{},"1.9.0":{},"1.9.0+b1":{},"1.10.0":{}}}',
    )
  })

  it('gives an empty object, never null, if there are no versions', () => {
    expect(buildMirrorIndexJson([])).toEqual({ versions: {} })
  })
})

describe('buildMirrorVersionJson', () => {
  it('sorts platforms, removes duplicate hashes, and lists zh before h1', () => {
    const document = buildMirrorVersionJson([
      { platform: linux, url: 'a.zip', hashes: [h1('B'), zh, h1('A'), zh] },
      { platform: darwin, url: 'b.zip', hashes: [zh] },
    ])
    expect(JSON.stringify(document)).toBe(
      JSON.stringify({
        archives: {
          darwin_arm64: { url: 'b.zip', hashes: [zh] },
          linux_amd64: { url: 'a.zip', hashes: [zh, h1('B'), h1('A')] },
        },
      }),
    )
  })

  it('builds a valid VERSION.json without archives, so that clients try their next source', () => {
    expect(buildMirrorVersionJson([])).toEqual({ archives: {} })
  })

  it('throws for an archive without a hash or URL, and for a duplicate platform', () => {
    expect(() => buildMirrorVersionJson([{ platform: linux, url: 'a.zip', hashes: [] }])).toThrow('without a hash')
    expect(() => buildMirrorVersionJson([{ platform: linux, url: '', hashes: [zh] }])).toThrow('without a URL')
    const twice = { platform: linux, url: 'a.zip', hashes: [zh] }
    expect(() => buildMirrorVersionJson([twice, twice])).toThrow('two archives')
  })
})
