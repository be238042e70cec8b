import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import fc from 'fast-check'
import semver from 'semver'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../../src/base/errors.ts'
import {
  compareVersions,
  parseVersionOrThrow,
  type Version,
} from '../../../../src/terraform/protocol/versions/version.ts'
import {
  ANY_VERSION,
  formatVersionConstraint,
  intersectConstraints,
  lowestPossibleVersion,
  newestMatchingVersion,
  parseModuleVersionConstraint,
  parseVersionConstraint,
  satisfiesConstraint,
} from '../../../../src/terraform/protocol/versions/version-constraint.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import { fileReply, readReplyBody } from '../../../fixtures/origin/reply.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'
import { RUNS_REPETITIONS } from '../../../repetitions.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from '../parser-assertions.ts'

const VERSIONS = [
  ...['0.9.0', '1.0.0', '1.0.1', '1.1.0', '1.2.3-rc.1', '1.2.3', '1.2.4+build.1', '1.2.10', '1.3.0-beta1', '1.10.0'],
  ...['2.0.0-beta.1', '2.0.0', '2.0.1', '2.1.0', '2.1.1-rc1', '3.0.0-alpha', '3.0.0-alpha.2'],
].map(parseVersionOrThrow)

/** A constraint, the version that Terraform 1.11.4 chooses from VERSIONS, and its form in the lock file. */
type Choice = [constraint: string, chosen: string | undefined, written?: string]
const CHOICES: Choice[] = [
  ['1', '1.0.0', '1.0.0'],
  ['1.2', undefined],
  ['1.2.3', '1.2.3', '1.2.3'],
  ['= 1.2.3', '1.2.3', '1.2.3'],
  ['=1.2.3', '1.2.3', '1.2.3'],
  ['01.2.3', '1.2.3', '1.2.3'],
  ['1.2.3 ', '1.2.3', '1.2.3'],
  ['\t1.2.3', '1.2.3', '1.2.3'],
  ['!= 2.1.0', '2.0.1', '!= 2.1.0'],
  ['!= 2.1.0, != 2.0.1', '2.0.0', '!= 2.0.1, != 2.1.0'],
  ['> 2.0.0', '2.1.0', '> 2.0.0'],
  ['> 2.1.0', undefined],
  ['>= 2', '2.1.0', '>= 2.0.0'],
  ['< 2', '1.10.0', '< 2.0.0'],
  ['<= 2', '2.0.0', '<= 2.0.0'],
  ['< 1.2.3', '1.1.0', '< 1.2.3'],
  ['~> 1.0', '1.10.0', '~> 1.0'],
  ['~> 1.2', '1.10.0', '~> 1.2'],
  ['~> 1.2.0', '1.2.10', '~> 1.2.0'],
  ['~> 1.2.3', '1.2.10', '~> 1.2.3'],
  ['~>1.2, != 1.10.0', '1.2.10', '~> 1.2, != 1.10.0'],
  ['~> 3.0', undefined],
  ['>=1.0,<1.2', '1.1.0', '>= 1.0.0, < 1.2.0'],
  ['>=1.0 , <1.2', '1.1.0', '>= 1.0.0, < 1.2.0'],
  ['1.2.3, 1.2.10', undefined],
  // Pre-releases.
  ['2.0.0-beta.1', '2.0.0-beta.1', '2.0.0-beta.1'],
  ['= 1.3.0-beta1', '1.3.0-beta1', '1.3.0-beta1'],
  ['2.0.0-beta.1, != 2.0.0', '2.0.0-beta.1', '2.0.0-beta.1, != 2.0.0'],
  ['>= 3.0.0-alpha', undefined],
  ['~> 3.0.0-alpha', undefined],
  ['~> 2.1.1-rc1', undefined],
  ['!= 3.0.0-alpha', '2.1.0', '!= 3.0.0-alpha'],
  ['> 1.2.3-rc.1', '2.1.0', '> 1.2.3-rc.1'],
  ['<= 1.3.0-beta1', '1.2.10', '<= 1.3.0-beta1'],
  ['<1.2.3-rc.1', '1.1.0', '< 1.2.3-rc.1'],
  ['>= 1.2-rc.1', '2.1.0', '>= 1.2.0-rc.1'],
  ['2.0.0-beta.1, 2.0.0-beta.1', '2.0.0-beta.1', '2.0.0-beta.1'],
  // Build metadata.
  ['1.2.4+build.1', '1.2.4+build.1', '1.2.4+build.1'],
  ['>= 1.2.4+zzz, < 1.2.5', '1.2.4+build.1', '>= 1.2.4+zzz, < 1.2.5'],
  ['> 1.2.3, < 1.2.10', '1.2.4+build.1', '> 1.2.3, < 1.2.10'],
  ['~> 1.2.3+b', '1.2.10', '~> 1.2.3+b'],
]

/** Constraints for which providers and modules get different versions. */
type DifferentChoice = [text: string, provider: string | undefined, module: string | undefined]
const DIFFERENT_CHOICES: DifferentChoice[] = [
  ['~> 1', '1.10.0', '2.1.0'],
  ['1.2.4', undefined, '1.2.4+build.1'],
  ['= 1.2.4+other', undefined, '1.2.4+build.1'],
  ['~> 1.2.3-rc.1', '1.2.10', undefined],
  ['~> 1.2-rc.1', '1.10.0', undefined],
  ['2.0.0-beta.1, >= 1.0', '2.0.0-beta.1', undefined],
  ['3.0.0-alpha.2, >= 3.0.0-alpha', '3.0.0-alpha.2', '3.0.0-alpha.2'],
]

/** Constraints that select a module's pre-release in later clients, but not in Terraform 1.11.4. */
const NEWER_CLIENTS_ONLY = new Set([
  ...['= 1.3.0-beta1', '2.0.0-beta.1, != 2.0.0', '2.0.0-beta.1, 2.0.0-beta.1', '3.0.0-alpha.2, >= 3.0.0-alpha'],
])

/** Constraints that Terraform 1.11.4 rejects for both providers and modules. */
const REJECTED = [
  ...['', ' ', '> 1.0, ', '> 1.0,,< 2', ', > 1.0', '=> 1.0', '=< 1.0', '1.x', '1.*', '*', 'latest', '>= 1.0 < 2'],
  ...['1.0 || 2.0', '==1.0.0', '>', '~>', '^1.2', '~1.2', '!1.2.3', '> = 1.0', '1.0.0 - 2.0.0', '１.0', '1.2.3\u00a0'],
  ...['99999999999999999999.0.0', '>= 18446744073709551616', '~> 9223372036854775808', '1..2', '.1', '-1'],
]

describe('parseVersionConstraint', () => {
  it.each<Choice>(CHOICES)('resolves the constraint %j to %s, as terraform does', (text, chosen, written) => {
    for (const parse of [parseVersionConstraint, parseModuleVersionConstraint]) {
      const constraint = parse(text)
      expect(newestMatchingVersion(VERSIONS, constraint)).toBe(chosen)
      expect(newestMatchingVersion(VERSIONS.toReversed(), constraint)).toBe(chosen)
      if (written !== undefined) expect(formatVersionConstraint(constraint)).toBe(written)
    }
  })

  it.each<DifferentChoice>(DIFFERENT_CHOICES)(
    'resolves %j for providers to %s and for modules to %s',
    (text, provider, module) => {
      expect(newestMatchingVersion(VERSIONS, parseVersionConstraint(text))).toBe(provider)
      expect(newestMatchingVersion(VERSIONS, parseModuleVersionConstraint(text))).toBe(module)
    },
  )

  it.each(REJECTED)('rejects the constraint %j, as terraform does', (text) => {
    expect(catchMirrorError(() => parseVersionConstraint(text)).code).toBe('CONSTRAINT_INVALID')
    expect(catchMirrorError(() => parseModuleVersionConstraint(text)).code).toBe('CONSTRAINT_INVALID')
  })

  it.each(['v1.2.3', '>= v1.0', '=  1.0', '>=\t1.2.3'])('accepts the constraint %j only for modules', (text) => {
    expect(catchMirrorError(() => parseVersionConstraint(text)).code).toBe('CONSTRAINT_INVALID')
    expect(newestMatchingVersion(VERSIONS, parseModuleVersionConstraint(text))).toBeDefined()
  })

  it('accepts a version with more than three numbers only for modules', () => {
    expect(catchMirrorError(() => parseVersionConstraint('1.2.3.4')).code).toBe('CONSTRAINT_INVALID')
    expect(formatVersionConstraint(parseModuleVersionConstraint('~>1.2.3.4'))).toBe('~> 1.2.3.4')
  })

  it('names the invalid part of a constraint, and suggests the right operator', () => {
    expect(catchMirrorError(() => parseVersionConstraint('>= 1.0, => 2.0')).message).toBe(
      'not a version constraint: ">= 1.0, => 2.0": "=>" is not an operator; did you mean ">="? (part 2 of 2)',
    )
    expect(catchMirrorError(() => parseVersionConstraint('>= v1')).message).toContain('must not begin with v')
    expect(catchMirrorError(() => parseVersionConstraint('>= 1,')).message).toContain('a part is empty (part 2 of 2)')
  })

  it('throws only CONSTRAINT_INVALID, and a valid constraint survives formatting and parsing', () => {
    const token = fc.constantFrom(
      '~>',
      '>=',
      '<',
      '=',
      '!',
      ' ',
      ',',
      '.',
      '-',
      '+',
      'v',
      '1',
      '0',
      '12',
      'rc',
      '\n',
      '*',
    )
    const text = fc.oneof(
      fc.string(),
      fc.array(token, { maxLength: 12 }).map((tokens) => tokens.join('')),
      constraintText,
    )
    fc.assert(
      fc.property(text, fc.constantFrom(parseVersionConstraint, parseModuleVersionConstraint), (input, parse) => {
        const parsed = resultOrMirrorError(() => parse(input))
        if (isMirrorError(parsed)) {
          expect(parsed.code).toBe('CONSTRAINT_INVALID')
          return
        }
        const printed = formatVersionConstraint(parsed)
        expect(formatVersionConstraint(parse(printed))).toBe(printed)
        for (const version of VERSIONS)
          expect(satisfiesConstraint(version, parse(printed))).toBe(satisfiesConstraint(version, parsed))
      }),
      { numRuns: RUNS_REPETITIONS ? 3000 : 600 },
    )
  })

  it('handles huge, malicious constraints quickly', () => {
    const texts = ['~', '1', '1.', '>= 1,', ' ', '-', '\t', '1.0.0-a.', '1.0.0+', ',', 'v'].map((part) =>
      part.repeat(1_000_000 / part.length),
    )
    for (const text of texts)
      expect(measureCpuMs(() => resultOrMirrorError(() => parseVersionConstraint(text)))).toBeLessThan(1_000)
    for (const text of texts.map((each) => each.slice(0, 2_048))) {
      expect(measureCpuMs(() => resultOrMirrorError(() => parseModuleVersionConstraint(text)))).toBeLessThan(1_000)
    }
    const long = parseVersionConstraint(Array.from({ length: 250 }, (_, n) => `!=1.${n}`).join())
    const many = Array.from({ length: 5_000 }, (_, n) => parseVersionOrThrow(`1.${n}.0`))
    expect(measureCpuMs(() => newestMatchingVersion(many, long))).toBeLessThan(4_000)
  })
})

const core = fc.tuple(fc.nat({ max: 3 }), fc.nat({ max: 3 }), fc.nat({ max: 3 }))
const release = core.map((numbers) => parseVersionOrThrow(numbers.join('.')))
const version = fc
  .tuple(release, fc.constantFrom('', '', '-alpha', '-rc.1', '-rc.2'))
  .map(([numbers, suffix]) => parseVersionOrThrow(numbers + suffix))
const term = fc.tuple(
  fc.constantFrom('=', '!=', '>', '>=', '<', '<=', '~>', ''),
  core,
  fc.integer({ min: 1, max: 3 }),
  fc.constantFrom('', '', '', '-rc.1', '-alpha'),
)
type TermParts = typeof term extends fc.Arbitrary<infer T> ? T : never
const write = ([operator, numbers, count, suffix]: TermParts) =>
  `${operator}${operator === '' ? '' : ' '}${numbers.slice(0, count).join('.')}${suffix}`
const constraintText = fc.array(term, { minLength: 1, maxLength: 4 }).map((terms) => terms.map(write).join(', '))

/** Terraform's rules for providers, reimplemented with the semver library. */
function naiveTerm(candidate: Version, [operator, numbers, count, suffix]: TermParts): boolean {
  const [major, minor, patch] = numbers.map((number, index) => (index < count ? number : 0))
  const boundary = `${major}.${minor}.${patch}${suffix}`
  const order = semver.compare(candidate, boundary)
  const next = count === 3 ? `${major}.${(minor ?? 0) + 1}.0` : `${(major ?? 0) + 1}.0.0`
  return {
    '': order === 0,
    '=': order === 0,
    '!=': order !== 0,
    '>': order > 0,
    '>=': order >= 0,
    '<': order < 0,
    '<=': order <= 0,
    '~>': order >= 0 && semver.compare(candidate, next) < 0,
  }[operator]
}

describe('satisfiesConstraint', () => {
  it("matches versions like a simple reference implementation of Terraform's rules", () => {
    fc.assert(
      fc.property(version, fc.array(term, { minLength: 1, maxLength: 4 }), (candidate, terms) => {
        const exact = terms.some((each) => ['', '='].includes(each[0]) && naiveTerm(candidate, each))
        const allowed = !candidate.includes('-') || exact
        const expected = allowed && terms.every((each) => naiveTerm(candidate, each))
        expect(satisfiesConstraint(candidate, parseVersionConstraint(terms.map(write).join(', ')))).toBe(expected)
      }),
      { numRuns: RUNS_REPETITIONS ? 5000 : 1000 },
    )
  })

  it('matches every release and no pre-release if there is no constraint', () => {
    expect(VERSIONS.filter((each) => satisfiesConstraint(each, ANY_VERSION))).toEqual(
      VERSIONS.filter((each) => !each.includes('-')),
    )
    expect(formatVersionConstraint(ANY_VERSION)).toBe('')
    expect(newestMatchingVersion([], ANY_VERSION)).toBeUndefined()
  })
})

describe('intersectConstraints', () => {
  it('matches the releases that satisfy both constraints, and is formatted as one list', () => {
    fc.assert(
      fc.property(constraintText, constraintText, release, (a, b, candidate) => {
        const [left, right] = [parseVersionConstraint(a), parseVersionConstraint(b)]
        const both = intersectConstraints([left, right])
        expect(satisfiesConstraint(candidate, both)).toBe(
          satisfiesConstraint(candidate, left) && satisfiesConstraint(candidate, right),
        )
        expect(formatVersionConstraint(both)).toBe(formatVersionConstraint(parseVersionConstraint(`${a}, ${b}`)))
      }),
      { numRuns: RUNS_REPETITIONS ? 2000 : 400 },
    )
  })

  it('matches a pre-release that one constraint names exactly and the other has in its range', () => {
    const both = intersectConstraints([parseVersionConstraint('2.0.0-beta.1'), parseVersionConstraint('>= 1.0')])
    expect(newestMatchingVersion(VERSIONS, both)).toBe('2.0.0-beta.1')
    expect(intersectConstraints([both, both])).toEqual(both)
    expect(satisfiesConstraint(parseVersionOrThrow('1.0.0'), intersectConstraints([ANY_VERSION, ANY_VERSION]))).toBe(
      true,
    )
  })
})

describe('newestMatchingVersion', () => {
  it('returns the highest version that satisfies the constraint', () => {
    fc.assert(
      fc.property(fc.array(version, { maxLength: 8 }), constraintText, (versions, text) => {
        const constraint = parseVersionConstraint(text)
        const matching = versions.filter((each) => satisfiesConstraint(each, constraint)).sort(compareVersions)
        expect(newestMatchingVersion(versions, constraint)).toBe(matching.at(-1))
      }),
    )
  })
})

describe.skipIf(terraformAvailable() === undefined)('the real terraform', () => {
  it('terraform chooses the same provider versions, and writes the same constraints to the lock file', async () => {
    const rows: Choice[] = [...CHOICES, ...DIFFERENT_CHOICES.map(([text, chosen]): Choice => [text, chosen])]
    const chosen = rows.flatMap(([text, version, written], index) =>
      version === undefined ? [] : [{ name: `p${index}`, text, version, written }],
    )
    const providers = Object.fromEntries(
      chosen.map(({ name, text }) => [name, { source: `acme/${name}`, version: text }]),
    )
    await using terraform = await createWorkspace({ providers, cliConfig: '' })
    const mirror = join(terraform.dir, '../mirror')
    for (const { name } of chosen) {
      const { body } = await createZipArchive({ [`terraform-provider-${name}`]: Buffer.from('a provider') })
      const archive = await readReplyBody(body)
      const directory = join(mirror, 'registry.terraform.io/acme', name)
      await mkdir(directory, { recursive: true })
      for (const each of VERSIONS) {
        await writeFile(join(directory, `terraform-provider-${name}_${each}_${CURRENT_PLATFORM}.zip`), archive)
      }
    }
    const config = `provider_installation {\n  filesystem_mirror {\n    path = ${JSON.stringify(mirror)}\n  }\n}\n`
    await writeFile(join(terraform.dir, '../cli.tfrc'), config)

    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    const lock = await terraform.lockFile()
    for (const { name, version, written } of chosen) {
      const [, block = ''] = new RegExp(`/acme/${name}" \\{([^}]*)\\}`).exec(lock) ?? []
      expect([name, /version +?= "(.*)"/.exec(block)?.[1]]).toEqual([name, version])
      if (written !== undefined) expect(/constraints = "(.*)"/.exec(block)?.[1]).toBe(written)
    }
  })

  it('terraform chooses the same module versions for the test constraints', async () => {
    await using origin = await startOrigin()
    const [host = ''] = origin.hosts
    const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# nothing\n') })
    origin.page(host, '/files/module.zip', fileReply(body, sha256))
    for (const each of VERSIONS) {
      origin.publishModule({ module: 'acme/net/aws', version: each, location: '/files/module.zip' })
    }
    const rows: Choice[] = [...CHOICES, ...DIFFERENT_CHOICES.map(([text, , chosen]): Choice => [text, chosen])]
    rows.push(['v1.2.3', '1.2.3'], ['>=  v2.0', '2.1.0'])
    const calls = rows.map(([text], index) => {
      const source = JSON.stringify(`${host}/acme/net/aws`)
      return `module "m${index}" {\n  source  = ${source}\n  version = ${JSON.stringify(text)}\n}\n`
    })
    await using terraform = await createWorkspace({
      providers: {},
      cliConfig: formatHostBlock(host, origin.services()),
      caPem: origin.caPem,
    })
    await writeFile(join(terraform.dir, 'main.tf'), calls.join(''))
    const run = await terraform.run(['get'])
    const chosen = rows.map((_, index) => new RegExp(`aws (\\S+) for m${index}\\.\\.\\.`).exec(run.output)?.[1])
    expect(chosen, run.output).toEqual(rows.map(([text, each]) => (NEWER_CLIENTS_ONLY.has(text) ? undefined : each)))
  })
})

it('lowestPossibleVersion is at or below every version that satisfies the constraint', () => {
  const all = fc.sample(version, 2_000).sort(compareVersions)
  fc.assert(
    fc.property(constraintText, (text) => {
      const constraint = parseVersionConstraint(text)
      const [lowest, found] = [
        lowestPossibleVersion(constraint),
        all.find((each) => satisfiesConstraint(each, constraint)),
      ]
      if (found !== undefined) expect(lowest && compareVersions(lowest, found)).toBeLessThanOrEqual(0)
    }),
  )
})
