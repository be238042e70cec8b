import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { NO_UPSTREAM_ORIGIN } from '../in-house/in-house-fixture.ts'
import { postConsoleForm } from '../ui/console-client.ts'

test('the audit log takes the caller address from X-Forwarded-For only behind a trusted proxy', async () => {
  const config = { mode: 'sealed', origins: { 'a.example': {} } }
  await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
  const headers = { 'x-forwarded-for': '198.51.100.1, 203.0.113.7' }
  const purge = () => requestAdmin(mirror, '/packages/a.example/acme/widget', { method: 'DELETE', headers })
  await purge()
  await mirror.reload({ ...config, listen: { port: 0, trustedProxies: ['127.0.0.1'] } })
  await postConsoleForm(mirror, 'sign-in', { token: `${await readAdminToken(mirror)}x` }, headers)
  await purge()
  const lines = (await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')).trim().split('\n')
  expect(lines.map((line) => JSON.parse(line).client)).toEqual(['127.0.0.1', 'local', '203.0.113.7', '203.0.113.7'])
})
