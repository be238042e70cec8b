import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readWarmRequest, type WarmSelection } from '../../../src/operator/warm/warm-request.ts'
import { makeTempFolder } from '../../server/store/temp-folder.ts'

const nothing: WarmSelection = {
  words: [],
  module: [],
  lockFile: [],
  fromFile: [],
  platform: [],
  followModules: true,
  dryRun: false,
}

const wrong = (reason: string) => expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) })

describe('providers and modules', () => {
  test.each([
    ['hashicorp/aws', { source: 'hashicorp/aws', version: 'latest' }],
    ['hashicorp/aws@latest', { source: 'hashicorp/aws', version: 'latest' }],
    ['hashicorp/aws@5.100.0', { source: 'hashicorp/aws', version: '5.100.0' }],
    ['hashicorp/aws@~> 5.0', { source: 'hashicorp/aws', version: '~> 5.0' }],
    ['acme.example:8443/a/b@1.0.0', { source: 'acme.example:8443/a/b', version: '1.0.0' }],
    ['acme.example/a/b@>= 5.0, < 6.0, != 5.5.0', { source: 'acme.example/a/b', version: '>= 5.0, < 6.0, != 5.5.0' }],
  ])('%s', async (word, provider) => {
    const request = await readWarmRequest({ ...nothing, words: [word], module: [word] })
    expect(request).toMatchObject({ providers: [provider], modules: [provider], configuration: {} })
  })

  test.each([
    // What a shell leaves of hashicorp/aws@~>5.0 and hashicorp/aws@>=5.0, having made files of the rest.
    ['hashicorp/aws@~', "put it in quotes: 'hashicorp/aws@~> 5.0'"],
    ['hashicorp/aws@', "put it in quotes: 'hashicorp/aws@~> 5.0'"],
    ['aws', 'a directory begins with ./ or /'],
    ['hashicorp/aws@banana', '"banana" is not a version'],
    ['hashicorp/aws banana', '"banana" is not a version'],
    ['a/vpc/aws 1.0.0 linux_amd64', 'a/vpc/aws is a module, and modules have no platforms'],
  ])('%j is wrong use', async (word, reason) => {
    await expect(readWarmRequest({ ...nothing, words: [word] })).rejects.toThrow(wrong(reason))
  })

  test('are named as in other commands: address, version and platform in one word or several', async () => {
    const words = [
      'acme/widget',
      '1.1.0',
      'hashicorp/aws',
      'hashicorp/null 3.2.4 linux_arm64',
      'acme/vpc/aws',
      '~> 5.0',
    ]
    expect(await readWarmRequest({ ...nothing, words })).toMatchObject({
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
  ])('an invalid line with %s is reported briefly and without secrets', async (_, line) => {
    await using folder = await makeTempFolder()
    const file = join(folder.path, 'list')
    await writeFile(file, `${line}\n`)
    const error = await readWarmRequest({ ...nothing, fromFile: [file] }).catch((thrown) => thrown)
    expect(error).toEqual(wrong(`${file}:1: `))
    expect(error.message).not.toContain('s3cret')
    expect(error.message.length).toBeLessThan(file.length + 300)
  })

  test('come from lists too, with comments, and a wrong line is named', async () => {
    await using folder = await makeTempFolder()
    const file = join(folder.path, 'list')
    await writeFile(file, '# all\nhashicorp/aws@~> 5.0  # the big one\r\n\n  module  a/b/c@1.0.0\nhashicorp/null\n')
    expect(await readWarmRequest({ ...nothing, fromFile: [file] })).toMatchObject({
      providers: [
        { source: 'hashicorp/aws', version: '~> 5.0' },
        { source: 'hashicorp/null', version: 'latest' },
      ],
      modules: [{ source: 'a/b/c', version: '1.0.0' }],
    })
    await writeFile(file, 'hashicorp/aws\nnull\n')
    await expect(readWarmRequest({ ...nothing, fromFile: [file] })).rejects.toThrow(
      wrong(`${file}:2: "null": expected`),
    )
    await writeFile(file, '')
    await expect(readWarmRequest({ ...nothing, fromFile: [file] })).rejects.toThrow(wrong(`no items in ${file}`))
  })

  test('nothing at all, a file that is not there and a bad platform are wrong use', async () => {
    await expect(readWarmRequest(nothing)).rejects.toThrow(wrong('nothing to warm'))
    await expect(readWarmRequest({ ...nothing, lockFile: ['/nonexistent'] })).rejects.toThrow(
      wrong('/nonexistent cannot be read (ENOENT)'),
    )
    const words = ['hashicorp/aws']
    for (const platform of [['linux'], ['all', 'linux_amd64'], ['linux/amd64']]) {
      await expect(readWarmRequest({ ...nothing, words, platform })).rejects.toThrow(wrong('--platform'))
    }
  })

  test('one client or several may be named', async () => {
    const words = ['hashicorp/aws']
    expect(await readWarmRequest({ ...nothing, words, for: ['tofu', 'tofu'] })).toMatchObject({ client: 'tofu' })
    expect((await readWarmRequest({ ...nothing, words, for: ['tofu', 'terraform'] })).clients).toEqual([
      'tofu',
      'terraform',
    ])
  })

  test('two directories, and options for a directory without one, are wrong use', async () => {
    await expect(readWarmRequest({ ...nothing, words: ['./a', '/b'] })).rejects.toThrow(
      wrong('one directory at a time'),
    )
    await expect(readWarmRequest({ ...nothing, words: ['a/b'], exclude: ['x'] })).rejects.toThrow(
      wrong('need a directory'),
    )
    await expect(readWarmRequest({ ...nothing, words: ['./'], env: ['X'] })).rejects.toThrow(wrong('NAME=VALUE'))
  })

  test('platforms are passed on, and all are a star', async () => {
    const words = ['hashicorp/aws']
    const platform = ['linux_amd64', 'darwin_arm64']
    expect((await readWarmRequest({ ...nothing, words, platform })).platforms).toEqual(platform)
    expect((await readWarmRequest({ ...nothing, words, platform: ['all'] })).platforms).toEqual(['*'])
  })
})

describe('files that are no text are named as what they are', () => {
  test.each([
    ['UTF-16', Buffer.from('\ufeffmodule "a" {}', 'utf16le'), 'main.tf is saved as UTF-16; save it as UTF-8'],
    ['a web page', Buffer.from('<!DOCTYPE html>\n<html></html>'), 'main.tf is a web page (HTML)'],
    ['an archive', Buffer.from([0x1f, 0x8b, 8, 0]), 'main.tf is a gzip archive'],
  ])('%s as a configuration, a lock file and a list', async (_, content, reason) => {
    await using folder = await makeTempFolder()
    const file = join(folder.path, 'main.tf')
    await writeFile(file, content)
    await expect(readWarmRequest({ ...nothing, words: [folder.path] })).rejects.toThrow(wrong(reason))
    await expect(readWarmRequest({ ...nothing, lockFile: [file] })).rejects.toThrow(wrong(reason))
    await expect(readWarmRequest({ ...nothing, fromFile: [file] })).rejects.toThrow(wrong(reason))
  })
})
