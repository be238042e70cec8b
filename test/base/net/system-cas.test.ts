import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { BASE_ENV } from '../../programs.ts'
import { writeFileTree } from '../../server/in-house/in-house-fixture.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'

test.runIf(process.platform === 'linux')('every directory in SSL_CERT_DIR is trusted, without an error', async () => {
  const [first, second] = await Promise.all([createTestCa(), createTestCa()])
  await using top = await createTempDirectory()
  await writeFileTree(top.path, { 'a/ca.pem': first.caPem, 'a/sub/notes': '', 'b/ca.pem': second.caPem })
  const list = ['a', 'b', 'missing'].map((name) => join(top.path, name)).join(':')
  const module = JSON.stringify(new URL('../../../src/base/net/ca-certificates.ts', import.meta.url))
  const script = `console.log(String((await import(${module})).listSystemCas().length), process.env.SSL_CERT_DIR)`
  const env = { ...BASE_ENV, SSL_CERT_FILE: '/dev/null', SSL_CERT_DIR: list }
  const result = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], { env })
  expect(result).toEqual({ stdout: `2 ${list}\n`, stderr: '' })
})
