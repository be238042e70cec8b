import { spawnSync } from 'node:child_process'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { loadKubeConnectionConfig } from '../../src/gateway/kubernetes/connection-config.ts'
import { MIRROR_PROCESS_ENV } from '../fixtures/mirror-fixture.ts'
import { PROGRAM_ENTRY_POINT } from '../programs.ts'

test.each([
  [[], 1, 'pass --kubeconfig FILE'],
  [['--pod-label', 'app'], 2, 'Expected KEY=VALUE'],
])('the gateway command with %j exits with %i and prints "%s"', (args, status, advice) => {
  const run = spawnSync(process.execPath, [PROGRAM_ENTRY_POINT, 'gateway', ...args], {
    env: MIRROR_PROCESS_ENV,
    encoding: 'utf8',
  })
  expect(run).toMatchObject({ status, stderr: expect.stringContaining(advice) })
})

const kubeconfigFor = (user: string) => `current-context: a
contexts: [{ name: a, context: { cluster: b, user: c, namespace: ns } }]
clusters: [{ name: b, cluster: { server: "https://api.example/", certificate-authority-data: ${btoa('CA')} } }]
users: [{ name: c, user: ${user} }]`

test('a kubeconfig can use inline data, relative file paths, and a token file that is rotated', async () => {
  await using tempDir = await mkdtempDisposable(join(tmpdir(), 'test-kubeconfig-'))
  const write = (name: string, text: string) => writeFile(join(tempDir.path, name), text)
  await write('config', kubeconfigFor('{ tokenFile: token, client-certificate: crt, client-key: key }'))
  for (const name of ['token', 'crt', 'key']) await write(name, name.toUpperCase())
  const access = await loadKubeConnectionConfig(join(tempDir.path, 'config'), {})
  expect(access).toMatchObject({
    server: 'https://api.example',
    namespace: 'ns',
    tls: { ca: 'CA', cert: 'CRT', key: 'KEY' },
  })
  await write('token', 'rotated\n')
  expect(await access.readToken()).toBe('rotated')
})

test.each([
  ['{ exec: { command: hunter2 } }', 'plugins are not supported'],
  ['{ token: "hunter2 }', 'line 4'],
])('a kubeconfig with the user %s is rejected without leaking its contents', async (user, reason) => {
  await using tempDir = await mkdtempDisposable(join(tmpdir(), 'test-kubeconfig-'))
  await writeFile(join(tempDir.path, 'config'), kubeconfigFor(user))
  const message = await loadKubeConnectionConfig(join(tempDir.path, 'config'), {}).catch(String)
  expect(message).toContain(reason)
  expect(message).not.toContain('hunter2')
})
