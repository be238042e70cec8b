import { hash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { glob, mkdir, readdir, rm, symlink, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { zipSync } from 'fflate'
import { describe, expect, test } from 'vitest'
import { packTar } from '../../../src/base/files/tar.ts'
import { getAdminEndpoint, readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { spawnMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { mountSmallDisk } from '../../fixtures/small-disk.ts'
import { PROGRAM_ENTRY_POINT } from '../../programs.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { FLEET_SHARED_KEY } from '../fleet/fleet-fixture.ts'
import {
  buildExecutableZip,
  buildPublishArguments,
  buildReleaseFiles,
  downloadModuleFiles,
  type FileContentsByPath,
  fetchModuleVersions,
  fetchProviderVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PLATFORMS,
  IN_HOUSE_PROVIDER,
  inHouseMirrorOptions,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
  writePublisherKeyFile,
} from './in-house-fixture.ts'

const key = await createOriginSigningKey()

async function publish(mirror: TestMirror, files: FileContentsByPath, ...args: string[]) {
  const { code, stdout, stderr } = await runCommand(
    await buildPublishArguments(mirror, [await tempDirectoryWithFiles(files), ...args]),
  )
  return `${code} ${stdout}${stderr}`
}

async function tarOf(files: FileContentsByPath): Promise<Buffer> {
  const entries = async function* () {
    for (const [name, content] of Object.entries(files)) {
      yield { name, size: content.length, mode: 0o644, content: [Buffer.from(content)] }
    }
  }
  return Buffer.concat(await Array.fromAsync(packTar(entries())))
}

/** Starts a request whose body the caller writes. */
async function beginUpload(mirror: TestMirror, query: string) {
  const { send, ...target } = getAdminEndpoint(mirror)
  const headers = { authorization: `Bearer ${await readAdminToken(mirror)}` }
  return send({ ...target, method: 'POST', path: `/admin/api/v1/publish?${query}`, agent: false, headers })
}

/** Sends all uploads concurrently, and returns their statuses. */
async function uploadTogether(
  uploads: readonly (readonly [TestMirror, FileContentsByPath])[],
  query: string,
): Promise<number[]> {
  const sending = uploads.map(async ([mirror, files]) => {
    const request = await beginUpload(mirror, query)
    const [response] = await once(request.end(await tarOf(files)), 'response')
    return response.resume().statusCode
  })
  return await Promise.all(sending)
}

/** The program kills itself, because a test that watches for that moment can miss it. */
function programThatDiesAfterFirstZipIn(directory: string) {
  const script = `import fs from 'node:fs/promises'
    import { syncBuiltinESMExports } from 'node:module'
    const { rename } = fs
    fs.rename = async (from, to) => {
      await rename(from, to)
      if (to.startsWith(${JSON.stringify(directory)}) && to.endsWith('.zip')) process.kill(process.pid, 'SIGKILL')
    }
    syncBuiltinESMExports()`
  return [process.execPath, `--import=data:text/javascript,${encodeURIComponent(script)}`, PROGRAM_ENTRY_POINT] as const
}

const visibleIn = (root: string) => Array.fromAsync(glob('**/*.{zip,gz}', { cwd: root }))

test('a published version is listed immediately, and can be republished only with the same files', async () => {
  const root = join(await tempDirectoryWithFiles(), 'new')
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  await expect.poll(() => mirror.logText).toContain('create or mount it, or publish a first version')
  const dist = {
    ...(await buildReleaseFiles('1.0.0', { sums: key })),
    'config.yaml': '',
    'tool_linux_amd64_v1/tool': '',
  }
  expect(await publish(mirror, dist, IN_HOUSE_PROVIDER)).toBe(
    `0 Published ${IN_HOUSE_PROVIDER} 1.0.0 (${IN_HOUSE_PLATFORMS.join(', ')})\n`,
  )
  expect(await publish(mirror, dist, IN_HOUSE_PROVIDER, 'v1.0.0')).toMatch(/^0 .* is already published/)
  const other = await buildReleaseFiles('1.0.0', { sums: key, program: 'other' })
  expect(await publish(mirror, other, IN_HOUSE_PROVIDER)).toMatch(/^1 .*already exists/)
  expect(await fetchProviderVersions(mirror)).toEqual(['1.0.0'])
  expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).status).toBe(200)

  const module = { 'main.tf': '# first', 'terraform.tfstate': 'secret', 'lib/.git/config': '' }
  expect(await publish(mirror, module, IN_HOUSE_MODULE, 'v1.2.0')).toBe(`0 Published ${IN_HOUSE_MODULE} 1.2.0\n`)
  expect(await publish(mirror, { 'main.tf': '# first' }, IN_HOUSE_MODULE, '1.2.0')).toMatch(
    /^0 .* is already published/,
  )
  expect(await publish(mirror, { 'main.tf': '# other' }, `${IN_HOUSE_HOST}/Team/Network/aws`, '1.2')).toMatch(
    /^1 .*already exists/,
  )
  expect(await downloadModuleFiles(mirror, '1.2.0')).toEqual({ 'main.tf': '# first' })
  const archive = join(await tempDirectoryWithFiles({ 'a.zip': buildExecutableZip({ 'main.tf': '# next' }) }), 'a.zip')
  expect((await runCommand(await buildPublishArguments(mirror, [archive, IN_HOUSE_MODULE, '1.3.0']))).code).toBe(0)
  expect(await fetchModuleVersions(mirror)).toEqual(['1.2.0', '1.3.0'])

  for (const name of [IN_HOUSE_HOST, 'modules']) await rm(join(root, name), { recursive: true })
  expect(await publish(mirror, other, IN_HOUSE_PROVIDER)).toMatch(/^1 .*clients have installed different files/)
  expect(await publish(mirror, { 'main.tf': '# other' }, IN_HOUSE_MODULE, '1.2.0')).toMatch(
    /^1 .*clients have installed/,
  )
  expect(await publish(mirror, dist, IN_HOUSE_PROVIDER)).toMatch(/^0 Published/)
  expect(await publish(mirror, module, IN_HOUSE_MODULE, '1.2.0')).toMatch(/^0 Published/)
})

test("publishing fails if the origin's directory has disappeared or is an empty mount point", async () => {
  const root = await tempDirectoryWithFiles()
  await using mirror = await startInHouseMirror(root)
  const publishNext = () => publish(mirror, { 'main.tf': '# next' }, IN_HOUSE_MODULE, '1.1.0')
  await publish(mirror, { 'main.tf': '# first' }, IN_HOUSE_MODULE, '1.0.0')
  await rm(root, { recursive: true })
  expect(await publishNext()).toMatch(/^1 .*is missing or empty/)
  await mkdir(root)
  await mirror.restart()
  expect(await publishNext()).toMatch(/^1 .*is missing or empty/)
  await mkdir(join(root, 'modules'))
  expect(await publishNext()).toMatch(/^0 Published/)
})

test('republishing a version fails if the stored copy has no valid signature', async () => {
  const root = await tempDirectoryWithFiles()
  await writeFileTree(
    join(root, IN_HOUSE_PROVIDER),
    await buildReleaseFiles('1.0.0', { sums: await createOriginSigningKey() }),
  )
  await writeFileTree(join(root, IN_HOUSE_PROVIDER), await buildReleaseFiles('2.0.0'))
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  for (const version of ['1.0.0', '2.0.0']) {
    expect(await publish(mirror, await buildReleaseFiles(version, { sums: key }), IN_HOUSE_PROVIDER)).toMatch(
      /^1 .*no valid signature/,
    )
  }
})

test('an invalid upload is rejected with the reason, and leaves no files behind', async () => {
  const root = await tempDirectoryWithFiles()
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  const good = await buildReleaseFiles('1.0.0', { sums: key })
  const { 'terraform-provider-tool_1.0.0_linux_arm64.zip': _, ...partial } = good
  const [zip, sums] = ['terraform-provider-tool_1.0.0_linux_amd64.zip', 'terraform-provider-tool_1.0.0_SHA256SUMS']
  const signed = async (content: Uint8Array, before = '', separator = '  '): Promise<FileContentsByPath> => {
    const line = Buffer.from(`${before}${hash('sha256', content)}${separator}${zip}\n`)
    return { [zip]: content, [sums]: line, [`${sums}.sig`]: await key.sign(line) }
  }
  const usable = buildExecutableZip({ 'terraform-provider-tool': 'program' })
  const arm64 = Buffer.from('7f454c460201010000000000000000000200b700', 'hex')
  const rejected: [FileContentsByPath, string[], string][] = [
    [
      await signed(zipSync({ 'terraform-provider-tool': Buffer.from('program') })),
      [IN_HOUSE_PROVIDER],
      'not marked as executable',
    ],
    [
      await signed(buildExecutableZip({ 'terraform-provider-tool_v1.0.0': '', 'terraform-provider-tool_v0.9.0': '' })),
      [IN_HOUSE_PROVIDER],
      'would run terraform-provider-tool_v0.9.0',
    ],
    [
      await signed(buildExecutableZip({ 'terraform-provider-tool': arm64 })),
      [IN_HOUSE_PROVIDER],
      'was not built for linux_amd64',
    ],
    [await signed(usable, '', '  ./'), [IN_HOUSE_PROVIDER], 'in a form that clients cannot read'],
    [await signed(usable, '', ' *'), [IN_HOUSE_PROVIDER], 'in a form that clients cannot read'],
    [await signed(usable, '\ufeff'), [IN_HOUSE_PROVIDER], 'in a form that clients cannot read'],
    [await buildReleaseFiles('1.0.0'), [IN_HOUSE_PROVIDER], 'has no SHA256SUMS'],
    [
      await buildReleaseFiles('1.0.0', { sums: await createOriginSigningKey() }),
      [IN_HOUSE_PROVIDER],
      'invalid signature',
    ],
    [
      { ...good, ...(await buildReleaseFiles('1.0.0', { program: 'changed' })) },
      [IN_HOUSE_PROVIDER],
      'does not have the digest',
    ],
    [partial, [IN_HOUSE_PROVIDER], 'lists packages that are missing'],
    [{ ...good, ...(await buildReleaseFiles('2.0.0', { sums: key })) }, [IN_HOUSE_PROVIDER], '1.0.0 and 2.0.0'],
    [good, [IN_HOUSE_PROVIDER, '2.0.0'], 'only the files of 2.0.0'],
    [good, [`${IN_HOUSE_HOST}/team/other`], 'belongs to the provider tool'],
    [good, ['registry.terraform.io/team/tool'], 'not an in-house origin'],
    [{ 'README.md': '' }, [IN_HOUSE_MODULE, '1.0.0'], 'is empty'],
    [{ 'main.tf': '# network' }, [IN_HOUSE_MODULE, 'latest'], 'not a version'],
    [{ 'main.tf': '# network' }, [IN_HOUSE_MODULE], 'needs a version'],
  ]
  for (const [files, args, reason] of rejected) {
    const result = await publish(mirror, files, ...args)
    expect(result).toMatch(/^[12] /)
    expect(result).toContain(reason)
  }
  const linking = await tempDirectoryWithFiles({ 'main.tf': '# network' })
  await symlink('../shared.tf', join(linking, 'shared.tf'))
  expect((await runCommand(await buildPublishArguments(mirror, [linking, IN_HOUSE_MODULE, '1.0.0']))).stderr).toContain(
    'Replace the link',
  )
  expect(await uploadTogether([[mirror, { '../escape.zip': '' }]], `address=${IN_HOUSE_PROVIDER}`)).toEqual([400])
  expect(await readdir(root)).toEqual([])
})

test('the publish API rejects broken releases unless forced, and warns about changes to the files', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const post = async (files: FileContentsByPath, query: string) => {
    const [response] = await once((await beginUpload(mirror, query)).end(await tarOf(files)), 'response')
    return await json(response)
  }
  const broken = { 'top/main.tf': 'module "a" { source = "../../a" }', 'top/terraform.tfstate': '' }
  const outside = expect.stringContaining('outside the module')
  const query = `address=${IN_HOUSE_MODULE}&version=1.0.0`
  expect(await post(broken, query)).toMatchObject({ code: 'REQUEST_INVALID', error: outside })
  expect(await post(broken, `${query}&force=true`)).toMatchObject({
    outcome: 'published',
    warnings: [outside, expect.stringContaining('terraform.tfstate'), expect.stringContaining('top/ was removed')],
  })
  const misnamed = await buildReleaseFiles('1.0.0', { platforms: ['linux_aarch64'] })
  expect(await post(misnamed, `address=${IN_HOUSE_PROVIDER}`)).toMatchObject({
    error: expect.stringContaining('linux_arm64'),
  })
  expect(await publish(mirror, misnamed, IN_HOUSE_PROVIDER, '--force')).toMatch(
    /^0 Published.*\nWarning: [^\n]*no client[^\n]*\n$/,
  )
})

test('a module that is uploaded as a tar without an end marker is published only if the request has a length', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const tar = await tarOf({ 'main.tf': 'output "a" { value = 1 }\n' })
  const upload = async (version: string, body: Buffer, header: Record<string, string>) => {
    const request = await beginUpload(mirror, `address=${IN_HOUSE_MODULE}&version=${version}`)
    const [response] = await once(request.setHeaders(new Headers(header)).end(body), 'response')
    return response.resume().statusCode
  }
  const chunked = { 'transfer-encoding': 'chunked' }
  expect(await upload('1.0.0', tar.subarray(0, 1_024), chunked)).toBe(400)
  expect(await upload('1.0.0', tar, chunked)).toBe(200)
  expect(await upload('1.1.0', tar.subarray(0, 1_024), { 'content-length': '1024' })).toBe(200)
})

test('a provider upload is published only if an end marker, a length or its SHA256SUMS shows that it is whole', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const upload = async (body: Buffer, header: Record<string, string> = { 'transfer-encoding': 'chunked' }) => {
    const request = await beginUpload(mirror, `address=${IN_HOUSE_PROVIDER}`)
    const [response] = await once(request.setHeaders(new Headers(header)).end(body), 'response')
    return response.resume().statusCode
  }
  const bare = await tarOf(await buildReleaseFiles('1.0.0'))
  for (let end = 512; end < bare.length - 512; end += 512) expect(await upload(bare.subarray(0, end))).toBe(400)
  expect(await upload(bare.subarray(0, -512))).toBe(200)
  expect(await upload(bare.subarray(0, -1_024)), 'the same as what is published').toBe(200)

  const manifest = '{"metadata":{"protocol_versions":["6.0"]}}'
  const files = { ...(await buildReleaseFiles('1.1.0')), 'terraform-provider-tool_1.1.0_manifest.json': manifest }
  const sums = Object.entries(files).map(([name, content]) => `${hash('sha256', content)}  ${name}\n`)
  const listed = (await tarOf({ 'terraform-provider-tool_1.1.0_SHA256SUMS': sums.join(''), ...files })).subarray(
    0,
    -1_024,
  )
  for (let end = 512; end < listed.length; end += 512) expect(await upload(listed.subarray(0, end))).toBe(400)
  expect(await upload(listed)).toBe(200)

  const sized = (await tarOf(await buildReleaseFiles('1.2.0'))).subarray(0, -1_024)
  expect(await upload(sized, { 'content-length': String(sized.length) })).toBe(200)
})

test('a published module keeps its paths, even if all files are in one top-level directory', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles())
  const files = { 'aws/eks/main.tf': '# eks', 'aws/vpc/main.tf': '# vpc' }
  expect(await publish(mirror, files, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
  expect(await downloadModuleFiles(mirror, '1.0.0')).toEqual({ ...files, '.terramirror-keep': '' })
})

test('a damaged zip is not published, however its SHA256SUMS spells the version', async () => {
  const root = await tempDirectoryWithFiles()
  await using mirror = await startInHouseMirror(root)
  const { 'terraform-provider-tool_1.0.0_SHA256SUMS': sums = '' } = await buildReleaseFiles('1.0.0', { sums: true })
  const changed = {
    ...(await buildReleaseFiles('1.0.0', { program: 'other' })),
    'terraform-provider-tool_v1.0.0_SHA256SUMS': sums,
  }
  expect(await publish(mirror, changed, IN_HOUSE_PROVIDER)).toContain('does not have the digest')
  const zip = buildExecutableZip({ 'terraform-provider-tool': 'program'.repeat(500) }).fill(0, 1000, 2000)
  expect(await publish(mirror, { 'terraform-provider-tool_1.0.0_linux_amd64.zip': zip }, IN_HOUSE_PROVIDER)).toContain(
    'is damaged',
  )
  expect(await readdir(root)).toEqual([])
})

test('a token with the publish role can only publish, and only to its own addresses', async () => {
  const addresses = [`${IN_HOUSE_HOST}/team/*/*`]
  const tokens = {
    ci: { sha256: hash('sha256', 'ci'), role: 'publish', addresses },
    reader: { sha256: hash('sha256', 'reader'), role: 'read' },
  }
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles(), await writePublisherKeyFile(key), {
    admin: { tokens },
  })
  const module = await tempDirectoryWithFiles({ 'main.tf': '# network' })
  const run = async (address: string, token: string) =>
    await runCommand(await buildPublishArguments(mirror, [module, address, '1.0.0'], token))
  expect((await run(IN_HOUSE_MODULE, 'reader')).stderr).toContain('needs the role publish')
  expect((await run(`${IN_HOUSE_HOST}/other/network/aws`, 'ci')).stderr).toContain('may publish only')
  expect((await run(IN_HOUSE_MODULE, 'ci')).code).toBe(0)
  const { paths } = (await requestAdmin(mirror, '/openapi.json')).json
  const requests = Object.entries<object>(paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => [method.toUpperCase(), `/${path.replaceAll(/[{}]/g, '')}`] as const),
  )
  for (const [method, path] of [...requests, ['GET', '//metrics'] as const]) {
    const query = path.endsWith('/publish') ? `?address=${IN_HOUSE_PROVIDER}` : ''
    expect((await requestAdmin(mirror, path + query, { method, token: 'ci' })).status, `${method} ${path}`).toBe(403)
  }
})

test('publishing a module requires permission for every origin that shares the directory', async () => {
  const origin = { filesystem: await tempDirectoryWithFiles(), ...(await writePublisherKeyFile(key)) }
  const tokenFor = (name: string, host: string) => ({
    [name]: { sha256: hash('sha256', name), role: 'publish', addresses: [`${host}/team/*`, `${host}/team/*/*`] },
  })
  const admin = { tokens: { ...tokenFor('one', IN_HOUSE_HOST), ...tokenFor('all', '*') } }
  await using mirror = await startInHouseMirror(
    '',
    {},
    { admin, origins: { [IN_HOUSE_HOST]: origin, 'other.example': origin } },
  )
  const run = async (files: FileContentsByPath, address: string, token: string) =>
    await runCommand(
      await buildPublishArguments(mirror, [await tempDirectoryWithFiles(files), address, '1.0.0'], token),
    )
  expect((await run({ 'main.tf': '# network' }, IN_HOUSE_MODULE, 'one')).stderr).toContain(
    'not other.example/team/network/aws',
  )
  expect(await readdir(origin.filesystem)).toEqual([])
  expect((await run({ 'main.tf': '# network' }, IN_HOUSE_MODULE, 'all')).code).toBe(0)
  expect((await run(await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER, 'one')).code).toBe(0)
})

test('rejects a version that constraints cannot distinguish from a published version', async () => {
  await using mirror = await startInHouseMirror(await tempDirectoryWithFiles(), await writePublisherKeyFile(key))
  expect(await publish(mirror, { 'main.tf': '# first' }, IN_HOUSE_MODULE, '1.2.0+b')).toMatch(/^0 /)
  for (const version of ['1.2.0', '1.2.0+a', '1.2.0.0']) {
    expect(await publish(mirror, { 'main.tf': '# other' }, IN_HOUSE_MODULE, version)).toMatch(
      /^1 .* 1\.2\.0\+b already exists/,
    )
  }
  expect(await publish(mirror, { 'main.tf': '# other' }, IN_HOUSE_MODULE, '1.2.0-rc1')).toMatch(/^0 /)
  expect(await publish(mirror, await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER)).toMatch(/^0 /)
  expect(await publish(mirror, await buildReleaseFiles('1.0.0+2', { sums: key }), IN_HOUSE_PROVIDER)).toMatch(
    /^1 .* 1\.0\.0 already exists/,
  )
})

test("publishing neither writes nor deletes through a symlink that leaves the origin's directory", async () => {
  const [root, outside] = [
    await tempDirectoryWithFiles({ 'pool/README': '' }),
    await tempDirectoryWithFiles({ old: '' }),
  ]
  await utimes(join(outside, 'old'), 0, 0)
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key))
  for (const name of ['.publishing', 'modules']) {
    await rm(join(root, name), { recursive: true, force: true })
    await symlink(outside, join(root, name))
    const result = await publish(mirror, { 'main.tf': '# network' }, IN_HOUSE_MODULE, '1.0.0')
    expect(await readdir(outside)).toEqual(['old'])
    expect(result).toMatch(/^1 .*is a link to something outside/)
    await rm(join(root, name))
  }
  await symlink('pool', join(root, 'modules'))
  expect(await publish(mirror, { 'main.tf': '# network' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
})

test('publishing fails if free disk space is far below archives.minFree', async () => {
  const root = await tempDirectoryWithFiles()
  await using mirror = await startInHouseMirror(root, await writePublisherKeyFile(key), {
    archives: { minFree: '1000TB' },
  })
  expect(await publish(mirror, { 'main.tf': '# network' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^1 .*archives\.minFree/)
  expect(await visibleIn(root)).toEqual([])
})

describe('atomic publishing', () => {
  test('only one of several conflicting uploads wins, even across two mirrors that share a directory', async () => {
    const root = await tempDirectoryWithFiles()
    await using first = await startInHouseMirror(root, await writePublisherKeyFile(key))
    await using second = await startInHouseMirror(root, await writePublisherKeyFile(key))
    const mirrors = [first, first, second]
    const providers = await Promise.all(
      ['a', 'b', 'c'].map((program) => buildReleaseFiles('1.0.0', { sums: key, program })),
    )
    const statuses = await uploadTogether(
      mirrors.map((mirror, index) => [mirror, providers[index] ?? {}]),
      `address=${IN_HOUSE_PROVIDER}`,
    )
    expect(statuses.toSorted()).toEqual([200, 409, 409])
    for (const platform of IN_HOUSE_PLATFORMS) {
      const winner = providers[statuses.indexOf(200)]?.[`terraform-provider-tool_1.0.0_${platform}.zip`]
      expect((await second.archive(IN_HOUSE_PROVIDER, '1.0.0', platform)).body).toEqual(winner)
    }
    const modules = (text: (index: number) => string) =>
      mirrors.map((mirror, index) => [mirror, { 'main.tf': `# ${text(index)}` }] as const)
    const different = await uploadTogether(modules(String), `address=${IN_HOUSE_MODULE}&version=1.0.0`)
    expect(different.toSorted()).toEqual([200, 409, 409])
    expect(await downloadModuleFiles(first, '1.0.0')).toEqual({ 'main.tf': `# ${different.indexOf(200)}` })
    const same = modules(() => 'same')
    expect(await uploadTogether(same, `address=${IN_HOUSE_MODULE}&version=2.0.0`)).toEqual([200, 200, 200])
  })

  test('killing the client or the mirror during a publish leaves no partial release', async () => {
    const root = await tempDirectoryWithFiles()
    const options = inHouseMirrorOptions(root, await writePublisherKeyFile(key))
    await using mirror = await spawnMirror({ ...options, program: programThatDiesAfterFirstZipIn(root) })
    const files = await buildReleaseFiles('1.0.0', { sums: key, program: randomBytes(8_000_000) })
    const tar = await tarOf(files)
    const staged = () => Array.fromAsync(glob('tmp/*/*.zip', { cwd: mirror.dataDir }))
    const abortedUpload = (await beginUpload(mirror, `address=${IN_HOUSE_PROVIDER}`)).on('error', () => undefined)
    abortedUpload.write(tar.subarray(0, 10_000_000))
    await expect.poll(staged).toHaveLength(2)
    abortedUpload.destroy()
    await expect.poll(staged).toEqual([])
    expect(await readdir(root)).toEqual([])

    ;(await beginUpload(mirror, `address=${IN_HOUSE_PROVIDER}`)).on('error', () => undefined).end(tar)
    await expect.poll(() => mirror.child.signalCode).toBe('SIGKILL')
    expect(await visibleIn(join(root, '.publishing'))).toHaveLength(1)
    expect(await visibleIn(root)).toEqual([])

    await using restarted = await spawnMirror({ ...options, directory: mirror.directory })
    await expect.poll(() => readdir(join(root, '.publishing'))).toEqual([])
    expect(await publish(restarted, files, IN_HOUSE_PROVIDER)).toMatch(/^0 Published/)
    expect(await visibleIn(root)).toHaveLength(IN_HOUSE_PLATFORMS.length)
  })

  test('publishing to a full disk fails without leaving partial files', async ({ skip }) => {
    await using disk = await mountSmallDisk('1m')
    if (disk === undefined) return skip()
    await using mirror = await startInHouseMirror(disk.path, await writePublisherKeyFile(key))
    const large = await buildReleaseFiles('1.0.0', { sums: key, program: randomBytes(400_000) })
    expect(await publish(mirror, large, IN_HOUSE_PROVIDER)).toMatch(/^1 .*the disk is full/)
    const module = { 'main.tf': '# network', large: randomBytes(1_200_000) }
    expect(await publish(mirror, module, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^1 .*the disk is full/)
    expect(await readdir(disk.path, { recursive: true })).toEqual(['.publishing'])
    expect(await publish(mirror, await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER)).toMatch(
      /^0 Published/,
    )
  })
})

describe('publishing in a fleet', () => {
  const openFleet = useFleetS3Server('memory')
  const config = { mode: 'sealed', origins: { [IN_HOUSE_HOST]: { filesystem: './none' } } }
  const keysAt = async (mirror: TestMirror, version: string) =>
    (await mirror.request(`/v1/providers/${IN_HOUSE_PROVIDER}/${version}/download/linux/amd64`)).json().signing_keys

  test('replicas share published versions and one signing key, and a purge deletes neither', async () => {
    await using fleet = await openFleet()
    const [first, second] = [await fleet.start({ config }), await fleet.start({ config })]
    const [a, b] = [
      await buildReleaseFiles('1.0.0', { program: 'a' }),
      await buildReleaseFiles('1.0.0', { program: 'b' }),
    ]
    const statuses = await uploadTogether([[first, a] as const, [second, b] as const], `address=${IN_HOUSE_PROVIDER}`)
    expect(statuses.toSorted()).toEqual([200, 409])
    for (const version of ['2.0.0', '3.0.0'])
      expect(await publish(first, await buildReleaseFiles(version), IN_HOUSE_PROVIDER)).toMatch(/^0 /)
    expect(await publish(first, { 'main.tf': '# first' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
    await expect.poll(() => fetchProviderVersions(second)).toEqual(['1.0.0', '2.0.0', '3.0.0'])
    expect(await downloadModuleFiles(second, '1.0.0')).toEqual({ 'main.tf': '# first' })
    await expect.poll(() => keysAt(first, '1.0.0')).toBeDefined()
    const keys = await keysAt(first, '1.0.0')
    await expect.poll(() => keysAt(second, '2.0.0')).toEqual(keys)
    const { body } = await second.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')
    expect(body).toEqual((statuses[0] === 200 ? a : b)['terraform-provider-tool_1.0.0_linux_amd64.zip'])
    expect(
      (await requestAdmin(second, `/packages/${IN_HOUSE_PROVIDER}?forget=true`, { method: 'DELETE' })).status,
    ).toBe(200)
    expect((await second.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).body).toEqual(body)

    const rotated = await fleet.start({
      config,
      shared: { key: ['the-next-key-of-the-fleet-0123456789abcdef', FLEET_SHARED_KEY] },
    })
    await expect.poll(() => keysAt(rotated, '3.0.0')).toEqual(keys)
  })

  test("a version in one replica's directory can be published to the fleet, but only with the same files", async () => {
    await using fleet = await openFleet()
    const filesystem = await tempDirectoryWithFiles()
    await writeFileTree(join(filesystem, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0'))
    const first = await fleet.start({ config: { ...config, origins: { [IN_HOUSE_HOST]: { filesystem } } } })
    expect(await publish(first, await buildReleaseFiles('1.0.0', { program: 'other' }), IN_HOUSE_PROVIDER)).toMatch(
      /^1 .*different files/,
    )
    expect(await publish(first, await buildReleaseFiles('1.0.0'), IN_HOUSE_PROVIDER)).toMatch(/^0 Published/)
    expect(await publish(first, await buildReleaseFiles('1.0.0'), IN_HOUSE_PROVIDER)).toMatch(/^0 .*already published/)
    expect(await fetchProviderVersions(await fleet.start({ config }))).toEqual(['1.0.0'])
  })

  test('a replica lists a newly published version while the bucket is slow, and returns 503 while it is down', async () => {
    await using fleet = await openFleet()
    let aheadMs = 0
    const [first, second] = [
      await fleet.start({ config }),
      await fleet.start({ config, now: () => Date.now() + aheadMs }),
    ]
    await publish(first, await buildReleaseFiles('1.0.0'), IN_HOUSE_PROVIDER)
    expect(await fetchProviderVersions(second)).toEqual(['1.0.0'])
    await publish(first, await buildReleaseFiles('2.0.0'), IN_HOUSE_PROVIDER)
    aheadMs = 10_000
    second.link.fault = (request) =>
      request.startsWith('LIST published/providers') ? sleep(1_600, undefined) : undefined
    expect(await fetchProviderVersions(second)).toEqual(['1.0.0', '2.0.0'])
    second.link.fault = () => 503
    expect((await second.request(`/v1/modules/${IN_HOUSE_MODULE}/versions`)).status).toBe(503)
  })

  test('does not serve a published file that was altered in the bucket', async () => {
    await using fleet = await openFleet()
    const replica = await fleet.start({
      config: {
        ...config,
        origins: { [IN_HOUSE_HOST]: { filesystem: '.none', ...(await writePublisherKeyFile(key)) } },
      },
    })
    expect(await publish(replica, { 'main.tf': '# first' }, IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
    expect(await publish(replica, await buildReleaseFiles('1.0.0', { sums: key }), IN_HOUSE_PROVIDER)).toMatch(/^0 /)
    for (const name of await fleet.objects('published/files/')) await fleet.overwrite(name, 'altered')
    await expect(downloadModuleFiles(replica, '1.0.0')).rejects.toThrow('missing or altered')
    expect((await replica.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_amd64')).json().code).toBe('BUCKET_RECORD_INVALID')
  })
})
