import { expect, test } from 'vitest'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { tempDirectoryWithFiles, writePublisherKeyFile } from '../in-house/in-house-fixture.ts'
import { fetchHtmlPage } from './visit.ts'

test("the setup page and `origins` require a publisher's signature of an in-house origin only if it has keys", async () => {
  await using origin = await startOrigin()
  const origins = {
    'open.acme.example': { filesystem: await tempDirectoryWithFiles({}) },
    'signed.acme.example': {
      filesystem: await tempDirectoryWithFiles({}),
      verification: { signatures: 'whenListed' },
      ...(await writePublisherKeyFile(await createOriginSigningKey())),
    },
  }
  await using mirror = await startMirror({ origin, config: { origins } })
  const { text } = await fetchHtmlPage(mirror, '/')
  expect(text).toContain('open.acme.example accepts unsigned providers')
  expect(text).toContain('signed.acme.example publisher’s signature and checksums required')
  const { stdout } = await runAdminCommand(mirror, 'origins')
  expect(stdout).toMatch(/^open\.acme\.example .* addIfMissing /m)
  expect(stdout).toMatch(/^signed\.acme\.example .* required /m)
})
