import { readdirSync } from 'node:fs'
import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { parseModuleVersions } from '../../../src/terraform/protocol/module-versions.ts'
import { parseModuleVersion, parseVersion, sortVersions } from '../../../src/terraform/protocol/versions/version.ts'
import { sharedData } from '../../shared-data.ts'
import { catchMirrorError, resultOrMirrorError } from './parser-assertions.ts'
import { describeWithTestVectors, readJsonTestVector } from './vectors.ts'

const SOURCE = { host: 'reg.test', upstreamUrl: 'https://reg.test/v1/modules/a/b/c/versions?x=secret' }

function list(...spellings: unknown[]) {
  return parseModuleVersions({ modules: [{ versions: spellings.map((version) => ({ version })) }] }, SOURCE)
}

describe('parseModuleVersion', () => {
  it.each([
    ['v1', '1.0.0'],
    ['1.02.3.04', '1.2.3.4'],
    ['1.0rc1', '1.0.0-rc1'],
    ['1.0.0~pre+a~b', '1.0.0-~pre+a~b'],
    ['1.0.0-', '1.0.0--'],
    ...['V1.0.0', '1.0.0.', '1.0.0+', '1.0.0-a..b', '1.0.0_1', ' 1.0.0', '1.0.0\n'].map((text) => [text, undefined]),
  ])('parses the module version %j as %s', (text = '', expected) => {
    expect(parseModuleVersion(text)).toBe(expected)
  })

  it('agrees with parseVersion on provider versions, and returns canonical, sortable versions', () => {
    fc.assert(
      fc.property(fc.stringMatching(/^[01]{1,2}(\.[01]){0,3}[-+.~a01]{0,6}$/), (text) => {
        const version = parseModuleVersion(text)
        expect(version).toBe(parseVersion(text) ?? version)
        if (version === undefined) return
        expect(parseModuleVersion(version)).toBe(version)
        expect(sortVersions([version, version])).toHaveLength(2)
      }),
      { numRuns: 2_000, seed: 1 },
    )
  })
})

describe('parseModuleVersions', () => {
  it('ignores the case of JSON keys, as clients do', () => {
    const body = { Modules: [{ VERSIONS: [{ version: '0.1.0', Version: '1.0.0' }] }] }
    expect(parseModuleVersions(body, SOURCE).versions).toEqual([{ version: '1.0.0', spelling: '1.0.0' }])
  })

  it("lists canonical versions, and keeps the origin's spelling for requests", () => {
    expect(list('v0.0.5', '20.02.10', '1.1', '2.0.0-rc.1').versions).toEqual([
      { version: '0.0.5', spelling: 'v0.0.5' },
      { version: '1.1.0', spelling: '1.1' },
      { version: '2.0.0-rc.1', spelling: '2.0.0-rc.1' },
      { version: '20.2.10', spelling: '20.02.10' },
    ])
  })

  it.each([[['1.0', 'v1.0.0', '1.0.0']], [['1.0.0', 'v1.0.0', '1.0']], [['v1.0.0', '1.0.0', '1']]])(
    'prefers the canonical spelling of a version, and reports the duplicates: %j',
    (spellings) => {
      const { versions, problems } = list(...spellings)
      expect(versions).toEqual([{ version: '1.0.0', spelling: '1.0.0' }])
      expect(problems).toHaveLength(2)
    },
  )

  it('prefers v1.0.0 to 1.0 if the origin lists both', () => {
    expect(list('1.0', 'v1.0.0').versions).toEqual([{ version: '1.0.0', spelling: 'v1.0.0' }])
  })

  it('leaves out invalid entries with a reason, and keeps the rest', () => {
    const { versions, problems } = list('1.0.0', 'latest', 7, 'vv1.0.0', '')
    expect(versions).toHaveLength(1)
    expect(problems).toHaveLength(4)
  })

  it('reads only the first element of "modules"', () => {
    const body = { modules: [{ versions: [{ version: '1.0.0' }] }, { versions: [{ version: '2.0.0' }] }] }
    expect(parseModuleVersions(body, SOURCE).versions).toHaveLength(1)
  })

  it.each([null, {}, { modules: [] }, { modules: [null] }, { modules: [{ versions: {} }] }, { versions: [] }])(
    "rejects %j as a version list, without revealing the URL's query",
    (body) => {
      const error = catchMirrorError(() => parseModuleVersions(body, SOURCE))
      expect(error.code).toBe('UPSTREAM_INVALID')
      expect(error.message).not.toContain('secret')
    },
  )

  it('throws only a MirrorError, and every listed version is canonical', () => {
    fc.assert(
      fc.property(fc.jsonValue(), (body) => void resultOrMirrorError(() => parseModuleVersions(body, SOURCE))),
      { numRuns: 500 },
    )
    fc.assert(
      fc.property(fc.array(fc.oneof(fc.string(), fc.stringMatching(/^v?\d\.\d(\.\d)?(-rc)?$/))), (spellings) => {
        const { versions } = list(...spellings)
        expect(new Set(versions.map(({ version }) => version)).size).toBe(versions.length)
        for (const { version, spelling } of versions) {
          expect(parseModuleVersion(version)).toBe(version)
          expect(spellings).toContain(spelling)
        }
      }),
    )
  })
})

describeWithTestVectors('the module files of the OpenTofu registry', () => {
  const root = sharedData('vectors/opentofu-registry/modules/')

  it('every real module version is either listed or reported as a problem', () => {
    const files = readdirSync(root, { recursive: true, encoding: 'utf8' }).filter((name) => /\.json(\.gz)?$/.test(name))
    expect(files).toHaveLength(24)
    let total = 0
    for (const file of files) {
      const { versions } = readJsonTestVector(`opentofu-registry/modules/${file}`) as {
        versions: { version: string }[]
      }
      const result = parseModuleVersions({ modules: [{ versions }] }, SOURCE)
      const problems = result.problems.reduce((sum, text) => sum + Number(/^and (\d+) more/.exec(text)?.[1] ?? 1), 0)
      expect(result.versions.length + problems, file).toBe(versions.length)
      total += result.versions.length
    }
    console.info(`module files: ${files.length}, versions listed: ${total}`)
  })
})
