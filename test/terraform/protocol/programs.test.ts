import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { tryOrUndefined } from '../../../src/base/errors.ts'
import {
  MIRRORED_PROGRAMS,
  parseProgramArchivePlatform,
  parseProgramConstraint,
  parseProgramReleasePath,
  parseVersionsFromHtmlLinks,
  programArchiveName,
  programReleaseDirectory,
} from '../../../src/terraform/protocol/programs.ts'
import {
  listVersionPinFilePaths,
  parseVersionPinFile,
  redactVersionPinFile,
} from '../../../src/terraform/protocol/version-files.ts'
import { formatVersionConstraint } from '../../../src/terraform/protocol/versions/version-constraint.ts'
import { parseWarmArguments } from '../../../src/terraform/protocol/warm-source.ts'

const version = fc.stringMatching(/^[1-9]\.[0-9]\.[1-9][0-9]?(-(alpha2024|rc)[1-9])?$/)

describe('release paths', () => {
  test('a download path parses back to its program, version and platform', () => {
    const platform = fc.record({ os: fc.constantFrom('linux', 'windows'), arch: fc.constantFrom('386', 'arm64') })
    fc.assert(
      fc.property(
        fc.constantFrom(...Object.values(MIRRORED_PROGRAMS)),
        version,
        platform,
        (program, version, platform) => {
          const filename = programArchiveName(program, version, platform)
          const path = program.site + programReleaseDirectory(program, version) + filename
          expect(parseProgramReleasePath(path)).toEqual({ program, version, filename })
          expect(parseProgramArchivePlatform(program, version, filename)).toEqual(platform)
          expect(parseProgramArchivePlatform(program, version, `${filename}.zip`)).toBeUndefined()
        },
      ),
    )
  })

  test.each([
    'releases.hashicorp.com/vault/1.0.0/',
    'releases.hashicorp.com/terraform-ls/',
    'releases.hashicorp.com/terraform/index.json',
    'releases.hashicorp.com/terraform/1.5/x.zip',
    'releases.hashicorp.com/terraform/v1.5.0/x.zip',
    'github.com/opentofu/opentofu/releases/download/1.8.0/x.zip',
    'github.com/opentofu/opentofu/releases/download/v1.8.0/a/b',
  ])("%s is not accepted as a program's release path", (path) => {
    expect(parseProgramReleasePath(path)).toBeUndefined()
  })
})

test('versions are read only from the links of a release page, not from its text', () => {
  const page = (versions: string[], noise: string) =>
    `<a href="../">${noise}</a>${versions.map((each) => `<a href="/terraform/${each}/">x</a>`).join('')} Artifactory/7.77.3`
  fc.assert(
    fc.property(fc.array(version), fc.string(), (versions, noise) => {
      expect(parseVersionsFromHtmlLinks(page(versions, noise.replaceAll('"', '')))).toEqual(versions)
    }),
  )
  expect(parseVersionsFromHtmlLinks('&lt;dir&gt; <A HREF="/terraform/1.9.8/">1.9.8</A>')).toEqual(['1.9.8'])
})

describe('version files', () => {
  const read = (name: string, text: string) =>
    parseVersionPinFile(name, text)?.map(
      ({ program, line, text }) =>
        `${program.name} ${tryOrUndefined(() => formatVersionConstraint(parseProgramConstraint(text)) || text)}${line > 0 ? ` in line ${line}` : ''}`,
    )

  test('a version file may have comments, blank lines, CRLF and a leading v', () => {
    const comment = fc.string().map((text) => ` #${text}`)
    fc.assert(
      fc.property(version, comment, fc.constantFrom('\n', '\r\n'), (version, comment, end) => {
        expect(read('.opentofu-version', `${comment}${end}${end}v${version}${comment}${end}`)).toEqual([
          `tofu ${version} in line 3`,
        ])
      }),
    )
  })

  test('.tool-versions gives the first version of each program, and ignores other tools', () => {
    const text = 'terraform-docs 0.21.0\n# terragrunt 1.0.0\nterraform\t1.9.8  1.5.7\nopentofu 1.8.1\n'
    expect(read('.tool-versions', text)).toEqual(['terraform 1.9.8 in line 3', 'tofu 1.8.1 in line 4'])
  })

  test.each([
    'tools.opentofu = "1.9.0"',
    'tools = { node = [{ version = "24" }], opentofu = "1.9.0" }',
    "[tools] # it's pinned\r\nopentofu.version = '1.9.0'",
    '[tools]\n"ubi:opentofu/opentofu[exe=tofu]" = { os = ["linux"], version = "1.9.0" }',
    '[tools]\nopentofu = [\n  "1.9.0",\n  "1.8.0",\n]',
    '[tasks.a]\nrun = """\n[tools]\nopentofu = "1.8.0"\n"""\n[[tools.opentofu]]\nversion = "1.9.0"',
    // As `warm` of 1.6.1 sends it.
    'tools = {\n\nopentofu = "1.9.0",}',
  ])('mise.toml may pin a version as in %j', (text) => {
    expect(read('mise.toml', text)).toEqual(['tofu 1.9.0'])
  })

  test.each(['1.10', '1', '{ prefix = 1.10 }'])('the unquoted %s in mise.toml is no version', (value) => {
    expect(read('mise.toml', `tools.opentofu = ${value}`)).toEqual(['tofu undefined'])
  })

  test('other values in mise.toml do not affect the pinned version, and are not sent to the mirror', () => {
    const unit = fc.constantFrom('\n', '#', '"', "'", '\\', '[tools]', 'terraform = "0.1.0"', 'secret')
    const value = fc.string({ unit }).map((text) => JSON.stringify(text))
    fc.assert(
      fc.property(value, (other) => {
        const tools = `node = ${other}\nterraform = { postinstall = ${other}, version = "1.9.8" }`
        const redacted = redactVersionPinFile('mise.toml', `[env]\nterraform = ${other}\n[tools]\n${tools}\n`)
        expect(redacted).toBe('tools.terraform = "1.9.8"\n')
        expect(redactVersionPinFile('mise.toml', `secret ${other}`)).toBeUndefined()
      }),
    )
  })

  test('mise.toml has no exact version if that depends on the operating system', () => {
    const text = '[tools]\nopentofu = [{ version = "1.8.0", os = ["macos"] }, { version = "1.9.0", os = ["linux"] }]'
    expect(read('mise.toml', text)).toEqual(['tofu undefined'])
  })

  test('the list of version files and their priority do not change', () => {
    const stems = '.mise mise mise/config .mise/config .config/mise .config/mise/mise .config/mise/config'.split(' ')
    expect(listVersionPinFilePaths({ MISE_ENV: 'ci' }, () => ['a.toml', 'b.toml'])).toEqual([
      ...['.terraform-version', '.opentofu-version', '.terragrunt-version', '.tfswitchrc', '.tgswitchrc'],
      ...['.ci.local', '.ci', '.local', ''].flatMap((suffix) => stems.map((stem) => `${stem}${suffix}.toml`)),
      ...['.config/mise/conf.d/b.toml', '.config/mise/conf.d/a.toml', '.tool-versions'],
    ])
  })

  test.each([
    ['latest', 'latest'],
    ['1.9', '~> 1.9.0'],
    ['1.x', '~> 1.0'],
    ['>= 1.5, < 1.6', '>= 1.5.0, < 1.6.0'],
  ])('a version file may contain "%s"', (text, range) => {
    const files = {
      '.tfswitchrc': text,
      '.tool-versions': `terraform ${text}`,
      'mise.toml': `tools.terraform = "${text}"`,
    }
    for (const file of Object.entries(files))
      expect(read(...file)).toEqual([expect.stringContaining(`terraform ${range}`)])
  })

  test.each(['latest:^1.3', 'min-required', '^1.9'])('"%s" is rejected in .terraform-version', (text) => {
    expect(read('.terraform-version', text)).toEqual(['terraform undefined in line 1'])
  })
})

test('warm treats a program name as a new item, except after a repository, where it is a ref', () => {
  const args = ['hashicorp/aws', 'terraform', '1.9.8', 'opentofu@1.8', 'git::https://git.example/a/b', 'terragrunt']
  expect(parseWarmArguments(args)).toEqual({
    providers: [
      { source: 'hashicorp/aws' },
      { source: 'terraform', version: '1.9.8' },
      { source: 'opentofu', version: '~> 1.8.0' },
    ],
    modules: [{ source: 'git::https://git.example/a/b?ref=terragrunt' }],
  })
})
