import { execFileSync } from 'node:child_process'
import { link, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runDoctorCheck } from '../../fixtures/mirror-doctor.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import {
  buildExecutableZip,
  captureCommandOutput,
  downloadModuleFiles,
  type FileContentsByPath,
  fetchModuleVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  startInHouseMirror,
  tempDirectoryWithFiles,
} from './in-house-fixture.ts'

const ORDINARY = { 'main.tf': '# net', 'examples/basic/terraform.tfvars': '', 'tests/a.tfvars': '', '.env.example': '' }
const LOCAL = { '.env': 'TOKEN=made-up', 'terraform.tfvars': '', tfplan: '', 'tfplan.binary': '' }
const LOCAL_NAMES = '.env, terraform.tfvars, tfplan, tfplan.binary'

function post(mirror: TestMirror, files: FileContentsByPath, query: string, headers: Record<string, string> = {}) {
  const request = { method: 'POST', body: buildExecutableZip(files), headers }
  return requestAdmin(mirror, `/publish?address=${IN_HOUSE_MODULE}&${query}`, request)
}

test('the API rejects local settings unless forced, but not the variable files of examples and tests', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const files = { ...ORDINARY, ...LOCAL }
  const wrapped = Object.fromEntries(Object.entries(files).map(([path, text]) => [`net/${path}`, text]))
  const named = expect.stringContaining(`: ${LOCAL_NAMES}.`)
  for (const response of [
    await post(mirror, files, 'version=1.0.0'),
    await post(mirror, wrapped, 'version=1.0.0'),
    await post(mirror, files, 'version=1.0.0&force=false', { 'user-agent': 'terramirror/2.0.0' }),
    await post(mirror, files, 'version=1.0.0', { 'terramirror-files-chosen': 'false' }),
  ]) {
    expect(response).toMatchObject({ status: 400, json: { error: named } })
  }
  expect(await fetchModuleVersions(mirror)).toEqual([])

  expect((await post(mirror, ORDINARY, 'version=1.0.0')).json).toMatchObject({ outcome: 'published', warnings: [] })
  expect((await post(mirror, files, 'version=1.1.0&force=true')).json).toMatchObject({ warnings: [named] })
})

test.each([
  ['symbolic', (directory: string) => symlink('terraform.tfstate', join(directory, 'z'))],
  ['hard', (directory: string) => link(join(directory, 'terraform.tfstate'), join(directory, 'z'))],
])('the API rejects a %s link to the state, which would be published as a copy', async (_, createLink) => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const source = await tempDirectoryWithFiles({ 'main.tf': '# net', 'terraform.tfstate': '{}', 'same.json': '{}' })
  await createLink(source)
  const body = execFileSync('tar', ['-cf', '-', '-C', source, '.'])
  const response = await requestAdmin(mirror, `/publish?address=${IN_HOUSE_MODULE}&version=1.0.0`, {
    method: 'POST',
    body,
  })
  expect(response).toMatchObject({ status: 400, json: { error: expect.stringContaining('upload: z.') } })
})

test('the command publishes a local setting that is included by name, without --force', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const source = await tempDirectoryWithFiles({ 'main.tf': '# net', ...LOCAL })
  const args = ['publish', source, IN_HOUSE_MODULE, '1.0.0', '--include=terraform.tfvars']
  expect(await captureCommandOutput(mirror, ...args)).toMatch(/^0 /)
  expect(Object.keys(await downloadModuleFiles(mirror, '1.0.0'))).toEqual(['main.tf', 'terraform.tfvars'])
})

test('a copied module is served with its local settings, and doctor names them once', async () => {
  const root = await tempDirectoryWithFiles({
    'modules/team/network/aws/1.0.0.zip': buildExecutableZip(ORDINARY),
    'modules/team/network/aws/1.1.0.zip': buildExecutableZip({ ...ORDINARY, ...LOCAL }),
    ...Object.fromEntries(
      Object.entries({ ...ORDINARY, ...LOCAL }).map(([path, text]) => [`modules/team/network/aws/1.2.0/${path}`, text]),
    ),
  })
  await using mirror = await startInHouseMirror(root)
  expect(await downloadModuleFiles(mirror, '1.2.0')).toEqual({ ...ORDINARY, ...LOCAL })
  const findings = await runDoctorCheck(mirror.directory, `origin ${IN_HOUSE_HOST}`)
  expect(findings.split('\n')).toEqual([
    expect.stringMatching(/^ok: /),
    expect.stringMatching(`^warning: ${IN_HOUSE_MODULE} 1.1.0, 1.2.0: .*settings: ${LOCAL_NAMES} If `),
  ])
})
