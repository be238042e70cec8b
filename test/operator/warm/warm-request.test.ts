import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { buildWarmRequest, type WarmCommandArguments } from '../../../src/operator/warm/warm-request.ts'
import { encodeLikePowerShell } from '../../fixtures/powershell-text.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'

const defaults: WarmCommandArguments = {
  args: [],
  module: [],
  lockFile: [],
  fromFile: [],
  platform: [],
  followModules: true,
  dryRun: false,
}

const usageError = (reason: string) =>
  expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) })

describe('the arguments of warm', () => {
  test.each([
    ['hashicorp/aws', { source: 'hashicorp/aws', version: 'latest' }],
    ['hashicorp/aws@latest', { source: 'hashicorp/aws', version: 'latest' }],
    ['hashicorp/aws@5.100.0', { source: 'hashicorp/aws', version: '5.100.0' }],
    ['hashicorp/aws@~> 5.0', { source: 'hashicorp/aws', version: '~> 5.0' }],
    ['acme.example:8443/a/b@1.0.0', { source: 'acme.example:8443/a/b', version: '1.0.0' }],
    ['acme.example/a/b@>= 5.0, < 6.0, != 5.5.0', { source: 'acme.example/a/b', version: '>= 5.0, < 6.0, != 5.5.0' }],
  ])('the argument %s is parsed into a source and a version', async (argument, provider) => {
    const request = await buildWarmRequest({ ...defaults, args: [argument], module: [argument] })
    expect(request).toMatchObject({ providers: [provider], modules: [provider], configuration: {} })
  })

  test.each([
    // What remains of hashicorp/aws@~>5.0 and hashicorp/aws@>=5.0 after the shell takes > for a redirection.
    ['hashicorp/aws@~', "put it in quotes: 'hashicorp/aws@~> 5.0'"],
    ['hashicorp/aws@', "put it in quotes: 'hashicorp/aws@~> 5.0'"],
    ['aws', 'a directory begins with ./ or /'],
    ['hashicorp/aws@banana', '"banana" is not a version'],
    ['hashicorp/aws banana', '"banana" is not a version'],
    ['a/vpc/aws 1.0.0 linux_amd64', 'a/vpc/aws is a module, and modules have no platforms'],
  ])('the warm argument %j is a usage error', async (argument, reason) => {
    await expect(buildWarmRequest({ ...defaults, args: [argument] })).rejects.toThrow(usageError(reason))
  })

  test('warm accepts address, version and platform as one argument or several', async () => {
    const args = ['acme/widget', '1.1.0', 'hashicorp/aws', 'hashicorp/null 3.2.4 linux_arm64', 'acme/vpc/aws', '~> 5.0']
    expect(await buildWarmRequest({ ...defaults, args })).toMatchObject({
      providers: [
        { source: 'acme/widget', version: '1.1.0' },
        { source: 'hashicorp/aws', version: 'latest' },
        { source: 'hashicorp/null', version: '3.2.4', platforms: ['linux_arm64'] },
      ],
      modules: [{ source: 'acme/vpc/aws', version: '~> 5.0' }],
    })
  })

  test.each([
    ['no slash', 'x'.repeat(50_000)],
    ['no version', `acme/${'x'.repeat(50_000)}@`],
    ['a long version', `acme/widget ${'x'.repeat(50_000)}`],
    ['a password', 'https://me:s3cret@git.example/acme/net'],
    ['a password, and a digit in the host', 'module https://me:s3cret@git1.example'],
    ['a password with a slash', 'me:s3cret/x@git1.example'],
    ['a token as the user', 's3cret/x@git1.example/acme/net'],
    ['a token in the query', 'https://files.example/net.zip?token=s3cret'],
    ['a token after an @ in the query', 'https://files.example/net.zip?user=me@acme.example&token=s3cret'],
  ])('an invalid --from-file line with %s is reported briefly and without secrets', async (_, line) => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'list')
    await writeFile(file, `${line}\n`)
    const error = await buildWarmRequest({ ...defaults, fromFile: [file] }).catch((thrown) => thrown)
    expect(error).toEqual(usageError(`${file}:1: `))
    expect(error.message).not.toContain('s3cret')
    expect(error.message.length).toBeLessThan(file.length + 300)
  })

  test('--from-file reads a list with comments, and reports the number of an invalid line', async () => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'list')
    await writeFile(file, '# all\nhashicorp/aws@~> 5.0  # the big one\r\n\n  module  a/b/c@1.0.0\nhashicorp/null\n')
    expect(await buildWarmRequest({ ...defaults, fromFile: [file] })).toMatchObject({
      providers: [
        { source: 'hashicorp/aws', version: '~> 5.0' },
        { source: 'hashicorp/null', version: 'latest' },
      ],
      modules: [{ source: 'a/b/c', version: '1.0.0' }],
    })
    await writeFile(file, 'hashicorp/aws\nnull\n')
    await expect(buildWarmRequest({ ...defaults, fromFile: [file] })).rejects.toThrow(
      usageError(`${file}:2: "null": expected`),
    )
    await writeFile(file, '')
    await expect(buildWarmRequest({ ...defaults, fromFile: [file] })).rejects.toThrow(usageError(`no items in ${file}`))
  })

  test('no items, a missing lock file and an invalid platform are usage errors', async () => {
    await expect(buildWarmRequest(defaults)).rejects.toThrow(usageError('nothing to warm'))
    await expect(buildWarmRequest({ ...defaults, lockFile: ['/nonexistent'] })).rejects.toThrow(
      usageError('/nonexistent cannot be read (ENOENT)'),
    )
    const args = ['hashicorp/aws']
    for (const platform of [['linux'], ['all', 'linux_amd64'], ['linux/amd64']]) {
      await expect(buildWarmRequest({ ...defaults, args, platform })).rejects.toThrow(usageError('--platform'))
    }
  })

  test('--for accepts one client or several', async () => {
    const args = ['hashicorp/aws']
    expect(await buildWarmRequest({ ...defaults, args, for: ['tofu', 'tofu'] })).toMatchObject({ client: 'tofu' })
    expect((await buildWarmRequest({ ...defaults, args, for: ['tofu', 'terraform'] })).clients).toEqual([
      'tofu',
      'terraform',
    ])
  })

  test('two directories, --exclude without a directory, and a malformed --env are usage errors', async () => {
    await expect(buildWarmRequest({ ...defaults, args: ['./a', '/b'] })).rejects.toThrow(
      usageError('one directory at a time'),
    )
    await expect(buildWarmRequest({ ...defaults, args: ['a/b'], exclude: ['x'] })).rejects.toThrow(
      usageError('need a directory'),
    )
    await expect(buildWarmRequest({ ...defaults, args: ['./'], env: ['X'] })).rejects.toThrow(usageError('NAME=VALUE'))
  })

  test.each([
    [[], ['darwin_arm64']],
    [['linux_arm64,darwin_arm64'], ['darwin_arm64', 'linux_arm64']],
    [['all'], ['darwin_arm64', '*']],
  ])('--platform %j adds to the platform that an item names, and the default does not', async (platform, expected) => {
    const args = ['hashicorp/aws 5.100.0 darwin_arm64', 'hashicorp/null']
    const { providers } = await buildWarmRequest({ ...defaults, args, platform })
    expect(providers.map(({ platforms }) => platforms)).toEqual([expected, undefined])
  })

  test('--platform values are sent unchanged, except that "all" becomes "*"', async () => {
    const args = ['hashicorp/aws']
    const platform = ['linux_amd64', 'darwin_arm64']
    expect((await buildWarmRequest({ ...defaults, args, platform })).platforms).toEqual(platform)
    expect((await buildWarmRequest({ ...defaults, args, platform: ['all'] })).platforms).toEqual(['*'])
  })
})

describe('input files that are not plain text', () => {
  test('warm reads a list in UTF-16, but rejects such a configuration or lock file, as clients do', async () => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'main.tf')
    await writeFile(file, encodeLikePowerShell('# nightly\nacme/widget\n'))
    const error = usageError('main.tf is not text, or is saved as UTF-16; save it as UTF-8')
    await expect(buildWarmRequest({ ...defaults, args: [tempDir.path] })).rejects.toThrow(error)
    await expect(buildWarmRequest({ ...defaults, lockFile: [file] })).rejects.toThrow(error)
    const { providers } = await buildWarmRequest({ ...defaults, fromFile: [file] })
    expect(providers).toMatchObject([{ source: 'acme/widget' }])
  })

  test('warm rejects a .tf.json file with a byte order mark, as clients do', async () => {
    await using tempDir = await createTempDirectory()
    await writeFile(join(tempDir.path, 'main.tf.json'), '\ufeff{}')
    await expect(buildWarmRequest({ ...defaults, args: [tempDir.path] })).rejects.toThrow(usageError('without BOM'))
  })

  test('warm sends the text of a version file in UTF-16', async () => {
    await using tempDir = await createTempDirectory()
    await writeFile(join(tempDir.path, 'main.tf'), '# empty')
    await writeFile(join(tempDir.path, '.terraform-version'), encodeLikePowerShell('1.9.8\n'))
    const { configuration } = await buildWarmRequest({ ...defaults, args: [tempDir.path] })
    expect(configuration['.terraform-version']).toBe('1.9.8\r\n')
  })
})

test.each([
  ['too many providers', 'a/b\n'.repeat(10_001), 1, 'more than 10000 providers'],
  ['too many modules', 'module a/b/c\n'.repeat(10_001), 1, 'more than 10000 modules'],
  ['too many items for one of two lists', 'a/b\n'.repeat(5_001), 2, 'together'],
  ['a line that is too long', `a/${'b'.repeat(600)}\n`, 1, '512'],
])('the error for a list with %s names the file', async (_, text, times, problem) => {
  await using tempDir = await createTempDirectory()
  const file = join(tempDir.path, 'list.txt')
  await writeFile(file, text)
  const request = buildWarmRequest({ ...defaults, fromFile: Array(times).fill(file) })
  await expect(request).rejects.toEqual(usageError(file))
  await expect(request).rejects.toEqual(usageError(problem))
})
