import { expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'

test('roots that each fit their budget, but not the heap together, fail their warm and not the mirror', async () => {
  await using origin = await startOrigin()
  const program = [process.execPath, '--max-old-space-size=128', PROGRAM_ENTRY_POINT] as const
  await using mirror = await spawnMirror({ origin, program })
  const warm = (count: number) => {
    const roots = Array.from({ length: count }, (_, n) => `root${n}`)
    // A remote call keeps the values of its module in memory.
    const configuration = {
      ...Object.fromEntries(roots.map((root) => [`${root}/main.tf`, 'module "a" {\n  source = "../shared"\n}\n'])),
      'shared/main.tf': `locals {\n  a = upper("${'é€'.repeat(150_000)}")\n}\nmodule "a" {\n  source = local.a == "" ? "" : "s3::https://bucket.example.test/a.zip"\n}\n`,
    }
    const body = { configuration, configurationRoots: roots, client: 'terraform' }
    return requestAdmin(mirror, '/warm?dryRun=true&strict=false', { method: 'POST', body })
  }
  expect(await warm(1_000)).toMatchObject({ status: 503, json: { code: 'OUT_OF_MEMORY' } })
  expect(await warm(10)).toMatchObject({ status: 200 })
})
