import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { expectAdminSuccess, publishWidgetProvider, waitForFinishedJob } from '../../fleet/fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, WIDGET_PROVIDER } from '../../fleet/fleet-fixture.ts'

const WIDGET = `${REGISTRY_HOST}/${WIDGET_PROVIDER}`
const NET = `${REGISTRY_HOST}/${NET_MODULE}`
const callModule = (source: string, more: string) => `module "m" {\n  source = "${source}"\n  ${more}\n}\n`
const NEEDS_NET = { 'main.tf': callModule(NET, 'version = "1.0.0"') }

let origin: TestOrigin

beforeEach(async () => {
  origin = await startOrigin()
  await publishWidgetProvider(origin, '1.0.0')
  for (const version of ['1.0.0', '2.0.0']) publishNetModule(origin, version)
})

afterEach(() => origin[Symbol.asyncDispose]())

/** Starts a warm that waits for its first module. Later downloads succeed. */
async function startStalledWarm(mirror: TestMirror, request: object): Promise<string> {
  const stuck = origin.fault({ when: ({ url }) => /net-.*\.zip$/.test(url), times: 1 }, { hang: true })
  const { id } = await expectAdminSuccess(mirror, 'POST /warm?wait=false', request)
  await expect.poll(() => stuck.hitCount).toBe(1)
  return id
}

async function findPlantedSecrets({ dataDir }: TestMirror): Promise<string[]> {
  const entries = await readdir(dataDir, { recursive: true, withFileTypes: true })
  const paths = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  // A running mirror may delete a temporary file.
  const texts = await Promise.all(paths.map((path) => readFile(path, 'latin1').catch(() => '')))
  return texts.flatMap((text) => text.match(/.{0,80}planted.{0,40}/g) ?? [])
}

test('no posted secret reaches the disk, during a job or in its result, and the job survives kill -9', async () => {
  await using mirror = await spawnMirror({ origin })
  const id = await startStalledWarm(mirror, {
    configuration: {
      'app/main.tf': `variable "release" {}\n${callModule(NET, 'version = var.release\n  password = "planted"')}`,
      'app/provider.tf': 'provider "terraform" {\n  secret_key = "planted"\n} # planted\n',
      'app/backend.tf': 'terraform {\n  backend "s3" {\n    secret_key = "planted"\n  }\n}\n',
      'app/terraform.tfvars': 'release = "2.0.0"\npassword = "planted"\n',
      'app/prod.tfvars': 'release = "planted"\n',
      'unit/terragrunt.hcl': 'inputs = { password = "planted" }\n',
      'unit/main.tf': 'variable "password" {\n  default = "planted"\n}\n',
      'user/main.tf': callModule(`git::https://me:planted@${REGISTRY_HOST}/acme/a.git`, ''),
      'query/main.tf': callModule(`https://${REGISTRY_HOST}/a.zip?token=planted`, ''),
      'unclosed/main.tf': 'locals {\n  password = "planted\n}\n',
      'stray/main.tf': 'locals {\n  password = "a" "planted"\n}\n',
      '.env': 'TOKEN=planted',
    },
    checkout: { environment: { TF_VAR_password: 'planted', TF_CLI_ARGS_init: '-backend-config=token=planted' } },
    client: 'terraform',
    pin: 'infra',
  })
  await mirror.kill()
  expect(await findPlantedSecrets(mirror)).toEqual([])
  await mirror.start()
  const job = await waitForFinishedJob(mirror, id)
  expect(job.items).toContainEqual(expect.objectContaining({ item: `${NET} 2.0.0`, outcome: 'done' }))
  expect(await findPlantedSecrets(mirror)).toEqual([])
})

test('a resumed job has a value that only a remote module needs', async () => {
  const needsRelease = `variable "release" {\n  default = "1.0.0"\n}\n${callModule(NET, 'version = var.release')}`
  publishNetModule(origin, '0.1.0', needsRelease)
  await using mirror = await startMirror({ origin })
  const id = await startStalledWarm(mirror, {
    configuration: {
      'main.tf': `variable "release" {}\n${callModule(NET, 'version = "0.1.0"\n  release = var.release')}`,
      'terraform.tfvars': 'release = "2.0.0"\n',
    },
  })
  await mirror.restart()
  const job = await waitForFinishedJob(mirror, id)
  expect(job).toMatchObject({ succeeded: true, items: [{ item: `${NET} 0.1.0` }, { item: `${NET} 2.0.0` }] })
})

describe('a job whose key is gone, as after a restore', () => {
  test('fails, is audited, and makes its pin set incomplete without losing items', async () => {
    await using mirror = await startMirror({ origin })
    const earlier = { providers: [{ source: WIDGET }], platforms: [LINUX_PLATFORM], pin: 'infra' }
    await expectAdminSuccess(mirror, 'POST /warm?wait=true', earlier)
    const { items } = await expectAdminSuccess(mirror, 'GET /pins/infra')
    const id = await startStalledWarm(mirror, { configuration: NEEDS_NET, pin: 'infra' })
    await mirror.stop()
    await rm(join(mirror.dataDir, 'state/link-key'))
    await mirror.start()

    const reason = expect.stringMatching(/cannot be decrypted.*; run the job again/)
    expect(await waitForFinishedJob(mirror, id)).toMatchObject({ state: 'failed', succeeded: false, reason })
    const shown = await runAdminCommand(mirror, 'jobs', 'show', id)
    expect(shown.stdout + shown.stderr).toMatch(/run the job again.*it has no items/s)
    const set = await expectAdminSuccess(mirror, 'GET /pins/infra')
    expect(set).toMatchObject({ items, incomplete: `job ${id} did not finish`, failedJob: id })
    const failure = { result: 'failed', code: 'JOB_REQUEST_LOST' }
    expect((await expectAdminSuccess(mirror, 'GET /audit?limit=2')).items).toMatchObject([
      { action: 'warmEnded', job: id, ...failure },
      { action: 'pin', target: `infra: at the end of job ${id}`, ...failure },
    ])
    const file = join(mirror.directory, 'week.tar')
    const exported = await runAdminCommand(mirror, 'export', file, '--pins', 'infra')
    expect(exported).toMatchObject({ code: 1, stderr: expect.stringContaining(id) })
    expect(await readFile(file, 'latin1')).toContain(WIDGET_PROVIDER)

    await expectAdminSuccess(mirror, 'POST /warm?wait=true', { configuration: NEEDS_NET, pin: 'infra' })
    expect(await expectAdminSuccess(mirror, 'GET /pins/infra')).not.toHaveProperty('incomplete')
  })
})
