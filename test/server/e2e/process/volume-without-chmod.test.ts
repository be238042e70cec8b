import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'

test('the mirror serves from a volume that rejects chmod, and warns that its state is not private', async () => {
  await using temp = await createTempDirectory()
  const records = join(temp.path, 'data/state/records')
  await fs.mkdir(records, { recursive: true })
  await fs.chmod(records, 0o777)
  await using handle = await fs.open(temp.path)
  const rejected = Object.assign(new Error('operation not permitted'), { code: 'EPERM' })
  for (const owner of [fs, Object.getPrototypeOf(handle)]) vi.spyOn(owner, 'chmod').mockRejectedValue(rejected)
  syncBuiltinESMExports()
  using restoring = new DisposableStack()
  restoring.defer(() => {
    vi.restoreAllMocks()
    syncBuiltinESMExports()
  })

  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await using mirror = await startMirror({ origin, directory: temp.path })
  await mirror.restart()
  expect((await mirror.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
  expect(mirror.logText).toContain('chmod has no effect on this volume')
})
