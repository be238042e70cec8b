import { writeFileSync } from 'node:fs'
import { rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import * as openpgp from 'openpgp'
import { describe, expect, onTestFinished, test } from 'vitest'
import { packTar } from '../../../src/base/files/tar.ts'
import { runDiagnostics } from '../../../src/doctor/diagnostics.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import {
  buildExecutableZip,
  buildReleaseFiles,
  downloadModuleFiles,
  type FileContentsByPath,
  fetchModuleVersions,
  fetchProviderVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PLATFORMS,
  IN_HOUSE_PROVIDER,
  NO_UPSTREAM_ORIGIN,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
  writePublisherKeyFile,
} from './in-house-fixture.ts'

const MODULES = 'modules/team/network/aws'
const LINUX = 'linux_amd64'

const download = async (mirror: TestMirror, version: string) =>
  (await mirror.request(`/v1/providers/${IN_HOUSE_PROVIDER}/${version}/download/linux/amd64`)).json()

async function tarGzOf(files: FileContentsByPath): Promise<Buffer> {
  const entries = async function* () {
    for (const [name, text] of Object.entries(files)) {
      yield { name, size: text.length, mode: 0o644, content: [Buffer.from(text)] }
    }
  }
  return gzipSync(Buffer.concat(await Array.fromAsync(packTar(entries()))))
}

async function doctor({ directory }: TestMirror): Promise<string> {
  const findings = await runDiagnostics({ set: [], cwd: directory, env: {}, isOffline: true, providers: [] })
  const own = findings.filter(({ check }) => check === `origin ${IN_HOUSE_HOST}`)
  return own.map(({ verdict, text, remedy }) => `${verdict}: ${text}. ${remedy}`).join('\n')
}

describe('files copied by hand into an in-house directory', () => {
  test('valid provider files are served, and the log and doctor report invalid files with a remedy', async () => {
    const root = await tempDirectoryWithFiles()
    const directory = join(root, IN_HOUSE_PROVIDER)
    const one = { platforms: [LINUX] }
    const zipName = (version: string) => `terraform-provider-tool_${version}_${LINUX}.zip`
    await writeFileTree(directory, { ...(await buildReleaseFiles('1.0.0')), 'index.json': '{}', '1.0.0.json': '{}' })
    await writeFileTree(join(directory, 'dist'), {
      ...(await buildReleaseFiles('1.1.0', { sums: true })),
      'artifacts.json': '[]',
      'terraform-provider-tool_linux_amd64_v1/terraform-provider-tool_v1.1.0': 'program',
    })
    await writeFileTree(join(root, 'TF.acme.example/Team/Tool'), {
      'Terraform-Provider-Tool_V1.3.0_Linux_AMD64.ZIP': buildExecutableZip({ 'terraform-provider-tool': 'program' }),
      'terraform-provider-tool_V1.3.0_manifest.json': '\ufeff{"version":1,"metadata":{"protocol_versions":["6.0"]}}',
    })
    await writeFileTree(directory, {
      ...(await buildReleaseFiles('v1.2.0', { ...one, program: 'second spelling' })),
      ...(await buildReleaseFiles('1.2.0', one)),
      [zipName('2.0.0')]: buildExecutableZip({ 'build/terraform-provider-tool': 'program' }),
      [zipName('2.1.0')]: buildExecutableZip({ 'terraform-provider-tool': 'program' }).subarray(0, 60),
      [zipName('2.2.0')]: buildExecutableZip({ 'terraform-provider-tool': 'program', '../escape': '' }),
      'tool.zip': buildExecutableZip({ 'terraform-provider-tool': 'program' }),
      '2.4.0/linux_amd64/terraform-provider-tool_v2.4.0': 'program',
      ...(await buildReleaseFiles('2.5.0', { ...one, type: 'other' })),
      '.pool/kept.zip': buildExecutableZip({ 'terraform-provider-tool': 'linked' }),
    })
    await symlink('.pool/kept.zip', join(directory, zipName('1.4.0')))
    await symlink(
      join(await tempDirectoryWithFiles(await buildReleaseFiles('2.3.0', one)), zipName('2.3.0')),
      join(directory, zipName('2.3.0')),
    )
    await symlink('gone', join(directory, zipName('2.6.0')))
    await writeFileTree(join(root, 'dist'), await buildReleaseFiles('3.0.0', one))
    await using mirror = await startInHouseMirror(root)

    const served = ['1.0.0', '1.1.0', '1.2.0', '1.3.0', '1.4.0']
    expect(await fetchProviderVersions(mirror)).toEqual(served)
    for (const version of served)
      expect((await mirror.archive(IN_HOUSE_PROVIDER, version, LINUX)).status, version).toBe(200)
    expect((await download(mirror, '1.1.0')).protocols).toEqual(['5.0'])
    expect((await download(mirror, '1.2.0')).filename).toBe(zipName('1.2.0'))
    expect((await download(mirror, '1.3.0')).protocols).toEqual(['6.0'])
    const problems = [
      /v1\.2\.0_linux_amd64\.zip has the same version .*Delete one/,
      /2\.0\.0_linux_amd64\.zip has no terraform-provider-tool at its top level.*zip -j/,
      /2\.1\.0_linux_amd64\.zip is incomplete .*Wait until the copy has finished/,
      /2\.2\.0_linux_amd64\.zip is incomplete or unsafe: an entry has a path outside/,
      /2\.3\.0_linux_amd64\.zip is a link to something outside.*Replace the link/,
      /2\.6\.0_linux_amd64\.zip is a link to something that does not exist/,
      /tool\.zip does not have the name of a provider package/,
      /_v2\.4\.0 does not have the name of a provider package/,
      /belongs to the provider other/,
      /dist\/\S+ is not in the directory of an address\. Providers belong in tf\.acme\.example\/NAMESPACE\/TYPE/,
    ]
    const findings = await doctor(mirror)
    for (const problem of problems) {
      expect(findings).toMatch(problem)
      await expect.poll(() => mirror.logText).toMatch(problem)
    }
    expect(mirror.logLines.filter((line) => 'problem' in line)).toHaveLength(problems.length)
    expect(findings).toContain('read 5 provider and 0 module versions')
  })

  test('valid module files are served, and the log and doctor report invalid files with a remedy', async () => {
    const root = await tempDirectoryWithFiles()
    const directory = await writeFileTree(join(root, MODULES), {
      '1.0.0/main.tf': 'plain',
      '1.0.0/terraform.tfstate': 'secret',
      '1.0.0/.terraform/modules/modules.json': '{}',
      'v1.0.0.zip': buildExecutableZip({ 'main.tf': 'second spelling' }),
      'V1.1.0.ZIP': buildExecutableZip({
        'network-1.1.0/main.tf': 'top directory',
        '__MACOSX/network-1.1.0/._main.tf': '',
      }),
      '1.2.0.tar.gz': await tarGzOf({ './modules/subnet/main.tf': 'only submodules' }),
      '1.3.0/main.tf': 'links',
      '2.0.0.tar.gz': (await tarGzOf({ 'main.tf': 'half' })).subarray(0, 50),
      '2.1.0.zip': buildExecutableZip({ 'main.tf': 'half' }).subarray(0, 50),
      '2.2.0/README.md': 'no configuration yet',
      'latest/main.tf': '',
    })
    await symlink('main.tf', join(directory, '1.3.0/inside.tf'))
    await symlink(
      join(await tempDirectoryWithFiles({ secret: 'secret' }), 'secret'),
      join(directory, '1.3.0/outside.tf'),
    )
    await writeFileTree(join(root, 'modules/team/forgot-system'), { '1.0.0/main.tf': '' })
    await using mirror = await startInHouseMirror(root)

    await expect.poll(() => fetchModuleVersions(mirror)).toEqual(['1.0.0', '1.1.0', '1.2.0', '1.3.0'])
    expect(await downloadModuleFiles(mirror, '1.0.0')).toEqual({ 'main.tf': 'plain' })
    expect(await downloadModuleFiles(mirror, '1.1.0')).toEqual({ 'main.tf': 'top directory' })
    expect(await downloadModuleFiles(mirror, '1.2.0')).toEqual({ 'modules/subnet/main.tf': 'only submodules' })
    expect(await downloadModuleFiles(mirror, '1.3.0')).toEqual({ 'inside.tf': 'links', 'main.tf': 'links' })
    const findings = await doctor(mirror)
    for (const problem of [
      /v1\.0\.0\.zip has the same version as 1\.0\.0/,
      /2\.0\.0\.tar\.gz is incomplete/,
      /2\.1\.0\.zip is incomplete/,
      /2\.2\.0 is incomplete: it has no \.tf/,
      /latest is not a version/,
      /forgot-system\/1\.0\.0\/main\.tf is not in the directory of an address/,
      /left out \\?"outside\.tf/,
    ]) {
      expect(findings).toMatch(problem)
      await expect.poll(() => mirror.logText).toMatch(problem)
    }
  })
})

describe('an in-house origin with publisher keys', () => {
  test('lists any version with a signature file, but does not serve one with a wrong signature or digest', async () => {
    const [key, stranger] = await Promise.all([createOriginSigningKey(), createOriginSigningKey()])
    const root = await tempDirectoryWithFiles()
    const { 'terraform-provider-tool_1.0.0_SHA256SUMS.sig': signature = '', ...unsigned } = await buildReleaseFiles(
      '1.0.0',
      {
        sums: key,
      },
    )
    await writeFileTree(join(root, IN_HOUSE_PROVIDER), {
      ...unsigned,
      ...(await buildReleaseFiles('2.0.0', { sums: stranger })),
      ...(await buildReleaseFiles('3.0.0', { sums: key })),
      ...(await buildReleaseFiles('3.0.0', { program: 'changed' })),
    })
    await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
    expect(await fetchProviderVersions(mirror)).toEqual(['2.0.0', '3.0.0'])
    expect((await mirror.version(IN_HOUSE_PROVIDER, '2.0.0')).json().code).toBe('SIGNATURE_INVALID')
    expect((await mirror.archive(IN_HOUSE_PROVIDER, '3.0.0', LINUX)).json().code).toBe('CHECKSUM_MISMATCH')
    const findings = await doctor(mirror)
    expect(findings).toMatch(/1\.0\.0\S+ has no SHA256SUMS\.sig/)
    expect(findings).toMatch(/2\.0\.0\S+ has an invalid signature/)
    expect(findings).toMatch(/3\.0\.0\S+ does not have the digest/)

    await writeFileTree(join(root, IN_HOUSE_PROVIDER), { 'SHA256SUMS.sig': signature })
    await expect.poll(() => fetchProviderVersions(mirror)).toContain('1.0.0')
    expect((await download(mirror, '1.0.0')).signing_keys.gpg_public_keys).toMatchObject([{ key_id: key.keyId }])
  })
})

describe('an in-house origin signed by the mirror', () => {
  test('the signature survives a restart, and changed files do not replace a cached version', async () => {
    const root = await tempDirectoryWithFiles()
    await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0'))
    await writeFileTree(join(root, MODULES), { '1.0.0.zip': buildExecutableZip({ 'main.tf': 'first' }) })
    await using mirror = await startInHouseMirror(root)
    const first = await download(mirror, '1.0.0')
    const { body } = await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)
    await downloadModuleFiles(mirror, '1.0.0')
    await mirror.restart()
    const refresh = (address: string) =>
      requestAdmin(mirror, '/refresh', { method: 'POST', body: { address, version: '1.0.0' } })
    expect((await refresh(IN_HOUSE_PROVIDER)).json.outcome).toBe('unchanged')
    expect(await download(mirror, '1.0.0')).toEqual(first)

    await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0', { program: 'changed' }))
    await writeFileTree(join(root, MODULES), { '1.0.0.zip': buildExecutableZip({ 'main.tf': 'changed' }) })
    for (const address of [IN_HOUSE_PROVIDER, IN_HOUSE_MODULE])
      expect((await refresh(address)).json.code).toBe('ACCEPT_REQUIRED')
    expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)).body).toEqual(body)
    expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_arm64')).status).toBe(502)
    expect(await downloadModuleFiles(mirror, '1.0.0')).toEqual({ 'main.tf': 'first' })
  })

  test('an in-house origin added by a reload signs with signingKeyFile and obeys policies', async () => {
    const { privateKey } = await openpgp.generateKey({ userIDs: { name: 'Acme' }, format: 'object' })
    const keyId = privateKey.getKeyID().toHex().toUpperCase()
    const root = await tempDirectoryWithFiles({ '.key': privateKey.armor(), '.public': privateKey.toPublic().armor() })
    await writeFileTree(join(root, IN_HOUSE_PROVIDER), {
      ...(await buildReleaseFiles('1.0.0')),
      ...(await buildReleaseFiles('2.0.0')),
    })
    const config = {
      mode: 'sealed',
      policy: { versions: { [IN_HOUSE_PROVIDER]: '< 2.0.0' }, signers: { [IN_HOUSE_PROVIDER]: [keyId] } },
    }
    await using mirror = await startMirror({
      origin: NO_UPSTREAM_ORIGIN,
      config: { mode: 'sealed', origins: { 'a.example': {} } },
    })
    const signWith = (file: string) =>
      mirror.reload({ ...config, origins: { [IN_HOUSE_HOST]: { filesystem: root, signingKeyFile: join(root, file) } } })
    await signWith('.public')
    expect(mirror.logText).toMatch(/signingKeyFile: \S+ cannot sign/)
    await signWith('.key')
    expect(await fetchProviderVersions(mirror)).toEqual(['1.0.0'])
    expect(Object.keys((await mirror.version(IN_HOUSE_PROVIDER, '1.0.0')).json().archives)).toEqual(IN_HOUSE_PLATFORMS)
    const { text } = await requestAdmin(mirror, `/explain?address=${IN_HOUSE_PROVIDER}&version=1.0.0`)
    expect(text).toContain('in-house origin')
    expect(text).toContain(keyId)
  })

  test("in-house items can be exported to a mirror without the origin's directory", async () => {
    const root = await tempDirectoryWithFiles()
    await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0'))
    await writeFileTree(join(root, MODULES), { '1.0.0.zip': buildExecutableZip({ 'main.tf': 'first' }) })
    await using source = await startInHouseMirror(root)
    await using target = await startMirror({
      origin: NO_UPSTREAM_ORIGIN,
      config: { mode: 'sealed', origins: { [IN_HOUSE_HOST]: {} } },
    })
    const { body } = await source.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)
    await downloadModuleFiles(source, '1.0.0')
    const file = join(await tempDirectoryWithFiles(), 'export.tar')
    for (const [command, mirror] of [['export', source] as const, ['import', target] as const]) {
      const access = ['--server', mirror.adminUrl, '--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
      const run = await runCommand([command, file, ...access], {
        TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror),
      })
      expect(run.code, run.stdout + run.stderr).toBe(0)
    }
    expect((await target.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)).body).toEqual(body)
    expect(await downloadModuleFiles(target, '1.0.0')).toEqual({ 'main.tf': 'first' })
  })
})

test('a module directory is served only after copying into it has finished', async () => {
  const root = await tempDirectoryWithFiles({ [`${MODULES}/1.0.0/main.tf`]: '' })
  let count = 0
  // This timer is due before the mirror's, however slow the machine is.
  const copying = setInterval(() => writeFileSync(join(root, MODULES, `1.0.0/${++count}.tf`), ''), 200)
  onTestFinished(() => clearInterval(copying))
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(await createOriginSigningKey()))
  await expect.poll(() => mirror.logText).toContain('its files are still changing')
  expect(await fetchModuleVersions(mirror)).toEqual([])
  clearInterval(copying)
  await expect.poll(() => fetchModuleVersions(mirror)).toEqual(['1.0.0'])
  expect(Object.keys(await downloadModuleFiles(mirror, '1.0.0'))).toHaveLength(count + 1)
})

test('a partly copied provider zip is rejected, and served once it is complete', async () => {
  const name = `terraform-provider-tool_1.0.0_${LINUX}.zip`
  const whole = buildExecutableZip({ 'terraform-provider-tool': 'program'.repeat(500) })
  const root = await tempDirectoryWithFiles({
    [`${IN_HOUSE_PROVIDER}/${name}`]: Buffer.from(whole).fill(0, 1000, 2000),
  })
  await using mirror = await startInHouseMirror(root)
  await expect
    .poll(async () => (await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)).body.toString())
    .toContain('is damaged')
  expect(await doctor(mirror)).toContain(`${name} is damaged`)
  await writeFileTree(join(root, IN_HOUSE_PROVIDER), { [name]: whole })
  await expect.poll(async () => (await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)).body).toEqual(whole)
})

test('a missing in-house directory counts as an outage, and cached items are still served', async () => {
  const root = await tempDirectoryWithFiles()
  await writeFileTree(join(root, MODULES), { '1.0.0.zip': buildExecutableZip({ 'main.tf': 'first' }) })
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(await createOriginSigningKey()))
  expect((await mirror.index(IN_HOUSE_PROVIDER)).status).toBe(404)
  await downloadModuleFiles(mirror, '1.0.0')
  await rm(root, { recursive: true })
  expect((await mirror.index(`${IN_HOUSE_HOST}/team/other`)).json().code).toBe('UPSTREAM_UNREACHABLE')
  expect(await downloadModuleFiles(mirror, '1.0.0')).toEqual({ 'main.tf': 'first' })
})
