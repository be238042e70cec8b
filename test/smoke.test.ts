import { expect, test } from 'vitest'
import { spawnMirror } from './fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, REGISTRY_HOST } from './fixtures/mirror-workspace.ts'
import { startOrigin } from './fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, terraformAvailable } from './fixtures/terraform-cli.ts'

test.runIf(terraformAvailable())('terraform init installs through the built program, also in an outage', async () => {
  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await using mirror = await spawnMirror({ origin })
  await using terraform = await createMirrorWorkspace(mirror)
  const expectInstall = async (): Promise<void> => {
    const { code, output } = await terraform.run(['init'])
    expect(code, output).toBe(0)
    expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  }

  await expectInstall()
  await origin.stop()
  await terraform.reset()
  await expectInstall()
})
