import fc from 'fast-check'
import { expect, it } from 'vitest'
import { parseCachedProviderVersions } from '../../../../src/server/mirror/providers/provider-version-lister.ts'
import { parseProviderVersions } from '../../../../src/terraform/protocol/provider-versions.ts'
import { measureCpuMs } from '../../../terraform/protocol/parser-assertions.ts'

const source = { host: 'reg.example.test', upstreamUrl: 'https://reg.example.test/v1/providers/acme/widget/versions' }

it('any parsed version list survives a round trip through the cache unchanged', () => {
  const entry = fc.oneof(
    fc.jsonValue(),
    fc.record({
      version: fc.constantFrom('1.0.0', '1.1', '01.2.3', '1.0.0+b', '1.0.0-rc.1', 'v1', '1.0.18446744073709551616'),
      protocols: fc.jsonValue(),
      platforms: fc.array(fc.record({ os: fc.constantFrom('linux', 'a_b'), arch: fc.string() })),
    }),
  )
  fc.assert(
    fc.property(fc.array(entry), fc.array(fc.string()), (versions, warnings) => {
      const list = parseProviderVersions({ versions, warnings }, source)
      expect(parseCachedProviderVersions(JSON.parse(JSON.stringify(list)))).toEqual(list)
    }),
  )
})

it('parsing arbitrary JSON as a cached version list returns undefined, and does not throw', () => {
  fc.assert(fc.property(fc.jsonValue(), (stored) => parseCachedProviderVersions(stored) === undefined))
})

it('a cached list of 45,000 versions is parsed in under two seconds of CPU time', () => {
  const versions = Array.from({ length: 45_000 }, (_, n) => ({ version: `0.${n}.0` }))
  const list = parseProviderVersions({ versions }, source)
  expect(measureCpuMs(() => parseCachedProviderVersions(list))).toBeLessThan(2_000)
})
