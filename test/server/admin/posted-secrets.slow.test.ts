import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { expectAdminSuccess, waitForFinishedJob } from '../fleet/fleet-client.ts'
import { NET_MODULE, publishNetModule } from '../fleet/fleet-fixture.ts'

const SECRET = 'hunter2'
const callNet = (settings: string) => `module "net" {\n  source = "${REGISTRY_HOST}/${NET_MODULE}"\n${settings}\n}\n`

test('posted variables reach no file, response or log, and a restarted job still has them', async () => {
  await using origin = await startOrigin()
  await using mirror = await startMirror({ origin })
  publishNetModule(origin, '1.0.0', callNet('version = var.release'))
  publishNetModule(origin, '2.0.0', '')
  const stuck = origin.fault({ when: ({ url }) => url.endsWith('net-1.0.0.zip'), times: 1 }, { hang: true })
  const started = await expectAdminSuccess(mirror, 'POST /warm', {
    configuration: {
      'main.tf': callNet('version = "1.0.0"\nrelease = var.release'),
      'terraform.tfvars': `release = "2.0.0"\npassword = "${SECRET}"\n`,
    },
    checkout: { environment: { TF_VAR_token: SECRET } },
    pin: 'ci',
    wait: false,
  })
  await expect.poll(() => stuck.hitCount).toBe(1)
  const shown: unknown[] = [started, await requestAdmin(mirror, '/jobs')]
  for await (const file of glob('state/**/*json', { cwd: mirror.dataDir }))
    shown.push(await readFile(join(mirror.dataDir, file), 'utf8'))
  await mirror.restart()
  const ended = await waitForFinishedJob(mirror, started.id)
  const set = await expectAdminSuccess(mirror, 'GET /pins/ci')
  const text = JSON.stringify([shown, ended, set, await requestAdmin(mirror, '/audit'), mirror.logText])
  expect(text).toContain('encrypted')
  expect(text).not.toContain(SECRET)
  expect(ended).toMatchObject({ succeeded: true })
  expect(set.items).toContain(`${REGISTRY_HOST}/${NET_MODULE} 2.0.0`)
})
