import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import type { GitEgressProxy } from '../../../../src/server/upstream/git/git-egress-proxy.ts'
import { prepareGitFetchEnvironment } from '../../../../src/server/upstream/git/git-environment.ts'
import { createOfflineGitEnvironment } from '../../../../src/server/upstream/repository/local-git.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'

test('git trusts the CAs from SSL_CERT_FILE, the system and the configuration', async () => {
  const [system, configured] = [await createTestCa(), await createTestCa()]
  await using directory = await TempSourceDirectory.create({
    'system.pem': system.caPem,
    'work/configured.pem': configured.caPem,
  })
  const module = new URL('../../../../src/server/upstream/git/git-environment.ts', import.meta.url).href
  // Node.js reads SSL_CERT_FILE once, so this needs a process of its own.
  const script = `
    const { readFileSync } = await import('node:fs')
    const { prepareGitFetchEnvironment } = await import(${JSON.stringify(module)})
    const ca = [readFileSync('configured.pem', 'utf8')]
    const proxy = { credentials: 'a:b', port: 1 }
    await prepareGitFetchEnvironment({ directory: '.', proxy, credentials: new Map(), ca, userAgent: 'test', allowFile: false })`
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], {
    cwd: join(directory.path, 'work'),
    env: { ...process.env, SSL_CERT_FILE: join(directory.path, 'system.pem') },
  })
  const trusted = await readFile(join(directory.path, 'work/ca.pem'), 'utf8')
  for (const { caPem } of [system, configured]) expect(trusted).toContain(caPem.trim())
  expect(trusted.match(/BEGIN CERTIFICATE/g)?.length).toBeGreaterThan(100)
})

test('git ignores the configuration of a checkout that encloses the data directory', async () => {
  const url = 'https://git.example.test/acme/net'
  await using checkout = await TempSourceDirectory.create({
    '.git/HEAD': 'ref: refs/heads/main\n',
    '.git/objects/.keep': '',
    '.git/refs/.keep': '',
    '.git/config': `[url "https://other.example.test/"]\ninsteadOf = ${url}\n`,
    'data/.keep': '',
  })
  const directory = join(checkout.path, 'data')
  const proxy = stubOf<GitEgressProxy>({ credentials: 'a:b', port: 1 })
  const parts = { directory, proxy, credentials: new Map(), ca: [], userAgent: 'test', allowFile: false }
  for (const env of [await prepareGitFetchEnvironment(parts), createOfflineGitEnvironment()]) {
    const { stdout } = await promisify(execFile)('git', ['ls-remote', '--get-url', url], { cwd: directory, env })
    expect(stdout.trim()).toBe(url)
  }
})
