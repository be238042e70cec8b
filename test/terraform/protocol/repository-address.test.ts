import { describe, expect, it } from 'vitest'
import {
  formatRepositoryAddress,
  parseRepositoryAddress,
  parseRepositoryModuleCall,
} from '../../../src/terraform/protocol/repository-address.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'

describe('parseRepositoryAddress', () => {
  it.each([
    ['github.com', 'Acme/Net.git', 'git::https://github.com/acme/net'],
    ['github.com', '%41cme/%4Eet', 'git::https://github.com/acme/net'],
    ['GitHub.com', 'acme/net', 'git::https://github.com/acme/net'],
    ['git.acme.example:8443', 'Platform/infra/Net.git', 'git::https://git.acme.example:8443/Platform/infra/Net'],
    ['dev.azure.com', 'org/project/_git/net', 'git::https://dev.azure.com/org/project/_git/net'],
    ['dev.azure.com', 'org/My Project/_git/net', 'git::https://dev.azure.com/org/My%20Project/_git/net'],
    ['dev.azure.com', 'v3/org/%c3%9cb%75ng/net', 'git::https://dev.azure.com/org/%C3%9Cbung/_git/net'],
    ['gerrit.acme.example', 'net', 'git::https://gerrit.acme.example/net'],
  ])('normalizes the repository address %s %s', (host, path, name) => {
    expect(formatRepositoryAddress(parseRepositoryAddress(host, path))).toBe(name)
  })

  it.each([
    'net',
    '',
    '/acme/net',
    'acme//net',
    '../net',
    'acme/..',
    'acme/.git',
    '-x/net',
    'a.git/net',
    'a/ b',
    'a/%2e%2e',
    'a/b%2fc',
    'a/%2dx',
    'a/b%00',
    'a/b%',
    'a/b%2egit',
    'a/\0',
  ])('rejects the repository path %j', (path) => {
    expect(catchMirrorError(() => parseRepositoryAddress('github.com', path)).code).toBe('INVALID_ADDRESS')
  })

  it.each(['a/secret%20', 'a%20/secret', 'a/secret.GIT'])(
    'rejects the path %s, which a git host may resolve to an excluded repository',
    (path) => {
      expect(catchMirrorError(() => parseRepositoryAddress('git.acme.example', path)).code).toBe('INVALID_ADDRESS')
    },
  )

  it('handles a repository path of a megabyte quickly', () => {
    for (const path of ['a/'.repeat(500_000), 'a'.repeat(1_000_000), '.git'.repeat(250_000)])
      expect(measureCpuMs(() => resultOrMirrorError(() => parseRepositoryAddress('github.com', path)))).toBeLessThan(
        500,
      )
  })
})

it.each([
  ['git::https://github.com/acme/net.git//sub?ref=v1', 'github.com/acme/net'],
  ['github.com/acme/net//sub', 'github.com/acme/net'],
  ['git@github.com:acme/net.git', 'github.com/acme/net'],
  ['git::ssh://git@git.acme.example:2222/a/b.git', 'git.acme.example/a/b'],
  ['git@ssh.dev.azure.com:v3/org/My%20Project/net', 'dev.azure.com/org/My%20Project/_git/net'],
  ['org@vs-ssh.visualstudio.com:v3/org/infra/net', 'org.visualstudio.com/infra/_git/net'],
  ['https://h.test/x.zip', undefined],
  ['s3::https://s3.amazonaws.com/x.zip', undefined],
  ['hashicorp/consul/aws', undefined],
])('the repository of the module source %s is %s', (source, expected) => {
  const address = parseRepositoryModuleCall(source)?.address
  expect(address && `${address.host}/${address.path}`).toBe(expected)
})

it.each(['?sshkey=a2V5&ref=v1', '?ref=v1&sshkey=a2V5'])(
  'a git source with %s keeps its ref and drops the ssh key',
  (query) => {
    const address = { host: 'github.com', path: 'acme/net' }
    expect(parseRepositoryModuleCall(`git@github.com:Acme/net.git//a/b${query}`)).toEqual({
      address,
      ref: 'v1',
      subfolder: 'a/b',
    })
  },
)

it('the git host ".." is rejected, so that it cannot escape the cache directory', () => {
  expect(parseRepositoryModuleCall('git::ssh://git@../acme/net.git')).toBeUndefined()
})
