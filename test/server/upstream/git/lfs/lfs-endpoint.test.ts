import { expect, test } from 'vitest'
import { findLfsEndpoint } from '../../../../../src/server/upstream/git/lfs/lfs-endpoint.ts'
import { type GitModuleSource, parseRemoteModuleSource } from '../../../../../src/terraform/protocol/module-source.ts'

const find = (source: string, configured?: string) =>
  findLfsEndpoint(parseRemoteModuleSource(`git::${source}`) as GitModuleSource, configured)

test.each([
  ['https://git.test/a/b', undefined, 'https://git.test/a/b.git/info/lfs'],
  ['https://git.test:8443/a/b.git/', undefined, 'https://git.test:8443/a/b.git/info/lfs'],
  ['ssh://git@git.test:2222/a/b.git', undefined, 'https://git.test/a/b.git/info/lfs'],
  ['git@git.test:a/b.git', undefined, 'https://git.test/a/b.git/info/lfs'],
  ['https://git.test/a/b', 'https://me:secret@lfs.test/store/?a#b', 'https://lfs.test/store'],
  ['https://git.test/a/b', 'ssh://git@lfs.test:2222/c/d', 'https://lfs.test/c/d.git/info/lfs'],
  ['https://git.test/a/b', 'git@lfs.test:c/d.git', 'https://lfs.test/c/d.git/info/lfs'],
])('the server of %s with the setting %s is %s', (source, configured, server) => {
  expect(find(source, configured)?.url.href).toBe(`${server}/objects/batch`)
})

test.each(['file:///srv/lfs', '../lfs', 'git://lfs.test/a', 'https://'])('the setting %s is rejected', (configured) => {
  expect(find('https://git.test/a/b', configured)).toBeUndefined()
})

test("a location's login does not follow .lfsconfig to another host, port or scheme", () => {
  const findPassword = (configured?: string) => find('https://me:own@git.test/a/b', configured)?.login?.password
  expect([undefined, 'https://git.test/lfs'].map(findPassword)).toEqual(['own', 'own'])
  for (const other of ['https://lfs.test/a', 'https://git.test:8443/a', 'http://git.test/a'])
    expect(findPassword(other)).toBeUndefined()
  expect(findPassword('https://you:other@lfs.test/a')).toBe('other')
})
