import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runDoctorCheck } from '../../fixtures/mirror-doctor.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { type FileTree, TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import {
  downloadModuleFiles,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  startInHouseMirror,
  tempDirectoryWithFiles,
} from './in-house-fixture.ts'

const DIVERTED = /would reach \W+modules\/tags\W+ instead of \W+vendor\/tags/

/** A module whose call of `../tags` would reach other code from a copy. `top` ends with a slash, or is empty. */
function createFiles(top = ''): FileTree {
  return {
    [`${top}main.tf`]: 'module "net" { source = "./modules/net" }',
    [`${top}modules/net`]: { link: '../vendor/net' },
    [`${top}modules/tags/main.tf`]: '# other',
    [`${top}vendor/net/main.tf`]: 'module "tags" { source = "../tags" }',
    [`${top}vendor/tags/main.tf`]: '# intended',
  }
}

test('publish rejects a directory in which a copy would call another module', async () => {
  await using source = await TempSourceDirectory.create(createFiles())
  const result = await runCommand(['publish', source.path, IN_HOUSE_MODULE, '1.0.0', '--dry-run'])
  expect(result).toMatchObject({ code: 2, stderr: expect.stringMatching(DIVERTED) })
})

test.each(['', 'top/'])('the API rejects such an archive with the top directory %j, unless forced', async (top) => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  await using source = await TempSourceDirectory.create(createFiles(top))
  const request = { method: 'POST', body: source.run('tar', '-cz', '.') }
  const path = `/publish?address=${IN_HOUSE_MODULE}&version=1.0.0`
  const finding = expect.stringMatching(DIVERTED)
  expect(await requestAdmin(mirror, path, request)).toMatchObject({ status: 400, json: { error: finding } })
  expect((await requestAdmin(mirror, `${path}&force=true`, request)).json.warnings).toContainEqual(finding)
  expect(await downloadModuleFiles(mirror, '1.0.0')).toHaveProperty(['modules/net/main.tf'])
})

test('such a module is not served if it was copied into the directory, and doctor says why', async () => {
  await using root = await TempSourceDirectory.create(createFiles('modules/team/network/aws/1.0.0/'))
  await using mirror = await startInHouseMirror(root.path)
  await expect(downloadModuleFiles(mirror, '1.0.0')).rejects.toThrow()
  expect(mirror.logText).toMatch(DIVERTED)
  expect(await runDoctorCheck(mirror.directory, `origin ${IN_HOUSE_HOST}`)).toMatch(DIVERTED)
})
