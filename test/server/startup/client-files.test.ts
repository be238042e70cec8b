import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { freePort } from '../../fixtures/free-port.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'

test('a reload adds a new origin to the CLI configuration in clientConfigDir', async () => {
  await using origin = await startOrigin()
  const config = { clientConfigDir: './client', listen: { port: await freePort(), tls: 'off' } }
  await using mirror = await startMirror({ origin, config })
  await mirror.reload({ ...config, origins: { 'new.example.test': {} } })
  const text = await readFile(join(mirror.directory, 'client/cli.tfrc'), 'utf8')
  expect(text).toContain(`"http://127.0.0.1:${config.listen.port}/v1/modules/new.example.test/"`)
})

test.each([
  ['./client', 'auto', 'tls: off'],
  ['./config.yaml/client', 'off', 'clientConfigDir: cannot write to'],
])('startup fails if clientConfigDir %s is unusable with tls: %s', async (clientConfigDir, tls, message) => {
  await using origin = await startOrigin()
  const config = { clientConfigDir, listen: { port: await freePort(), tls } }
  await expect(startMirror({ origin, config })).rejects.toThrow(message)
})
