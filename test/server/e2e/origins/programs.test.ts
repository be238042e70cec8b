import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { createLog } from '../../../../src/base/log.ts'
import { CURRENT_PLATFORM } from '../../../../src/client/prepare/prepare-provider.ts'
import { findAnyCachedPackage } from '../../../../src/doctor/cached-package.ts'
import { scanDirectoryForWarm } from '../../../../src/operator/warm/configuration-directory.ts'
import { VENDOR_SIGNING_KEYS } from '../../../../src/terraform/verify/vendor-keys.ts'
import { TestLaptop } from '../../../client/laptop.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import {
  type ProgramReleasePaths,
  RELEASE_SITE_PATHS,
  startReleaseSite,
  type TestReleaseSite,
} from '../../../fixtures/release-site.ts'
import { runCommand } from '../../../fixtures/run-command.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'
import { signInToConsole } from '../../ui/console-client.ts'
import { fetchHtmlPage } from '../../ui/visit.ts'

const TERRAFORM = 'releases.hashicorp.com/hashicorp/terraform'
const KEY = '/releases/www.hashicorp.com/.well-known/pgp-key.txt'
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let site: TestReleaseSite
let mirror: InProcessTestMirror
let laptop: TestLaptop
let terraform: ProgramReleasePaths
let terragrunt: ProgramReleasePaths

const start = (config: Record<string, unknown> = {}) =>
  startMirror({ origin, config: { programs: site.programs, upstream: { retries: 0 }, ...config } })
const as = (name: string) => ({ headers: { authorization: `Bearer ${getTestToken(name)}` } })

/** The versions that tfenv would find on the page. */
async function listed(at: TestMirror, path = RELEASE_SITE_PATHS.terraform): Promise<string[]> {
  const page = (await at.request(path)).body.toString()
  return [...new Set(page.match(/\d+\.\d+\.\d+(?:-(?:rc|beta|alpha|oci)-?\d*)?/g))]
}

async function operate(at: TestMirror, ...args: string[]) {
  const caFile = join(at.dataDir, 'trust', 'ca.pem')
  return await runCommand([...args, '--server', at.adminUrl, '--token', await readAdminToken(at), '--ca-file', caFile])
}

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  site = opened.use(await startReleaseSite())
  laptop = opened.use(await TestLaptop.create())
  await site.publish('terraform', '1.10.0', { signedAt: new Date() })
  await site.publish('terraform', '1.11.0-rc1')
  await site.publish('terraform', '1.5.7')
  await site.publish('tofu', '1.8.0')
  terraform = await site.publish('terraform', '1.9.8')
  terragrunt = await site.publish('terragrunt', '1.0.6')
  mirror = opened.use(await start())
})
afterAll(() => opened.disposeAsync())

describe('the mirrored vendor release sites', () => {
  test('program release files are served unchanged, and each archive is downloaded once', async () => {
    for (const { archive, sums, signature } of [terraform, terragrunt]) {
      const responses = await Promise.all([archive, archive, sums, signature].map((path) => mirror.request(path)))
      expect(responses.map(({ body }) => body)).toEqual(
        [archive, archive, sums, signature].map((path) => site.files.get(path)),
      )
      expect(site.requests.filter((path) => path === archive)).toHaveLength(1)
    }
    expect((await mirror.request(terraform.archive)).headers['content-type']).toBe('application/zip')
    expect((await mirror.request(terragrunt.archive)).headers['content-type']).toBe('application/octet-stream')
    expect((await mirror.request(`${terraform.sums}.72D7468F.sig`)).body).toEqual(site.files.get(terraform.signature))
    expect((await mirror.request(`${RELEASE_SITE_PATHS.terragrunt}v1.0.6/terragrunt_windows_amd64.exe`)).status).toBe(
      200,
    )
    expect((await mirror.request(`${terragrunt.archive}.zip`)).json().code).toBe('INVALID_ADDRESS')
    expect((await operate(mirror, 'usage', 'terragrunt')).stdout).toContain('terragrunt 1.0.6')
    expect(mirror.logText).not.toContain('has no h1')
  })

  test('program versions are listed newest first, with links that work with and without a trailing slash', async () => {
    expect(await listed(mirror)).toEqual(['1.11.0-rc1', '1.10.0', '1.9.8', '1.5.7'])
    for (const path of [RELEASE_SITE_PATHS.tofu, RELEASE_SITE_PATHS.tofu.slice(0, -1)]) {
      const [, link = ''] = /href="(.*?)"/.exec((await mirror.request(path)).body.toString()) ?? []
      expect(new URL(link, `https://m${path}`).pathname).toBe(`${RELEASE_SITE_PATHS.tofu}v1.8.0/`)
    }
    expect((await mirror.request(`${RELEASE_SITE_PATHS.tofu}v1.8.0/`)).body.toString()).toContain(
      '"tofu_1.8.0_windows_amd64.zip"',
    )
  })

  test('the links to versions have the texts of the vendors, which asdf reads', async () => {
    expect((await mirror.request(RELEASE_SITE_PATHS.terraform)).body.toString()).toContain('>terraform_1.10.0</a>')
    expect((await mirror.request(RELEASE_SITE_PATHS.tofu)).body.toString()).toContain('>tofu_1.8.0</a>')
  })

  test('the index of all versions has only the allowed ones, and costs no request beyond the list', async () => {
    await using other = await start({ policy: { versions: { terraform: '!= 1.5.7' } } })
    const allowed = await listed(other)
    const before = site.requests.length
    const { headers, json } = await other.request(`${RELEASE_SITE_PATHS.terraform}index.json`)
    expect(headers['content-type']).toBe('application/json')
    expect(json()).toEqual({
      name: 'terraform',
      versions: Object.fromEntries(allowed.map((version) => [version, { name: 'terraform', version }])),
    })
    expect(allowed).toEqual(expect.not.arrayContaining(['1.5.7']))
    expect(allowed).toContain('1.9.8')
    expect(site.requests).toHaveLength(before)
  })

  test('index.json has the format that hc-install needs, and cosign files are served unchanged', async () => {
    const index = await mirror.request(`${RELEASE_SITE_PATHS.terraform}1.9.8/index.json`)
    expect(index.headers['content-type']).toBe('application/json')
    expect(index.json()).toMatchObject({ version: '1.9.8', shasums_signature: 'terraform_1.9.8_SHA256SUMS.sig' })
    expect(index.json().builds[0].url).toBe(terraform.archive.replace('/releases/', 'https://'))
    const sums = `${RELEASE_SITE_PATHS.tofu}v1.8.0/tofu_1.8.0_SHA256SUMS`
    site.files.set(`${sums}.pem`, Buffer.from('a certificate'))
    expect((await mirror.request(`${sums}.pem`)).body.toString()).toBe('a certificate')
    expect((await mirror.request(`${sums}.sig`)).status).toBe(404)
  })

  test('an outage returns 502, a missing program version 404, and an exact version needs no version list', async () => {
    await using down = await startReleaseSite()
    const { archive } = await down.publish('terraform', '1.9.8')
    down.files
      .set(RELEASE_SITE_PATHS.terraform, 503)
      .set(`${RELEASE_SITE_PATHS.terraform}1.9.9/terraform_1.9.9_SHA256SUMS`, 503)
    await using other = await start({ programs: down.programs })
    const paths = ['1.9.8', '1.9.9', '1.9.10'].map((version) => archive.replaceAll('1.9.8', version))
    expect(await Promise.all(paths.map(async (path) => (await other.request(path)).status))).toEqual([200, 502, 404])
    expect(await listed(other)).toEqual(['1.9.8'])
  })

  test('program downloads are disabled until they are configured, and a reload can enable them', async () => {
    await using other = await startMirror({ origin })
    for (const path of [terraform.sums, RELEASE_SITE_PATHS.terraform, KEY])
      expect((await other.request(path)).json().error).toContain('can add "programs: {}"')
    expect((await other.request('/v1/client')).json()).not.toHaveProperty('programs')
    await other.reload({ programs: site.programs })
    expect((await other.request(terraform.sums)).status).toBe(200)
  })
})

describe('a forgery at the release site', () => {
  const other = () => createOriginSigningKey()
  test.each<[string, string, string, (release: ProgramReleasePaths, version: string) => unknown]>([
    ['a forged archive', '2.0.1', 'CHECKSUM_MISMATCH', ({ archive }) => site.files.set(archive, Buffer.from('forged'))],
    [
      'modified checksums',
      '2.0.2',
      'SIGNATURE_INVALID',
      ({ sums }) => site.files.set(sums, Buffer.from(`${site.files.get(sums)}\n`)),
    ],
    [
      'another key',
      '2.0.3',
      'SIGNATURE_INVALID',
      async (_, version) => site.publish('tofu', version, { key: await other() }),
    ],
    ['no signature', '2.0.4', 'SIGNATURE_MISSING', ({ signature }) => site.files.delete(signature)],
    [
      'the signed files of another version',
      '2.0.5',
      'CHECKSUMS_INVALID',
      (release, version) => {
        for (const path of Object.values(release))
          site.files.set(path, site.files.get(path.replaceAll(version, '1.8.0')) ?? 404)
      },
    ],
  ])('a program release with %s is rejected', async (_, version, code, forge) => {
    const release = await site.publish('tofu', version)
    await forge(release, version)
    const response = await mirror.request(release.archive)
    expect([response.status, response.json().code]).toEqual([502, code])
    expect(response.json().error).not.toContain('--accept')
    expect(response.json().error.includes('programs.tofu.keys')).toBe(code === 'SIGNATURE_INVALID')
  })

  test('if the vendor re-signs a changed release, the error shows the command that accepts the change', async () => {
    const { archive } = await site.publish('tofu', '2.1.0')
    await mirror.request(archive.replace(CURRENT_PLATFORM, 'windows_amd64'))
    await site.publish('tofu', '2.1.0', { executable: Buffer.from('signed again') })
    const [, command = ''] =
      /"terramirror (.* --accept)"/.exec(String((await mirror.request(archive)).json().error)) ?? []
    expect(await operate(mirror, ...command.split(' '))).toMatchObject({ code: 0 })
    expect((await mirror.request(archive)).status).toBe(200)
  })
})

describe('the separation of programs and providers', () => {
  test('programs are hidden from the provider protocols, and listed separately in the profile and catalog', async () => {
    await mirror.request(terraform.archive)
    const paths = [
      `/providers/${TERRAFORM}/index.json`,
      `/providers/${TERRAFORM}/1.9.8/${CURRENT_PLATFORM}/x.zip`,
      `/v1/providers/${TERRAFORM}/versions`,
      `/v1/modules/${TERRAFORM}/aws/versions`,
    ]
    for (const path of paths) expect((await mirror.request(path)).json().code).toBe('ORIGIN_NOT_ALLOWED')
    const profile = (await mirror.request('/v1/client')).json()
    expect(profile).toMatchObject({ origins: origin.hosts, programs: ['terraform', 'tofu', 'terragrunt'] })
    expect((await fetchHtmlPage(mirror, '/browse/providers')).text).not.toContain('hashicorp/terraform')
    expect((await mirror.request(`/browse/providers/${TERRAFORM}`)).status).toBe(404)
    expect((await fetchHtmlPage(mirror, '/browse/programs')).text).toMatch(
      /hashicorp\/terraform.*1\.9\.8.*Test Releases/s,
    )
    expect((await fetchHtmlPage(mirror, `/browse/programs/${TERRAFORM}`)).text).toContain(
      'terramirror install terraform@1.9.8',
    )
    const { open } = await signInToConsole(mirror, await readAdminToken(mirror))
    expect((await open('item?q=terraform')).text).toMatch(/1\.9\.8.*Purge/s)
    expect((await fetchHtmlPage(mirror, '/')).text).toContain(`${mirror.url}releases/releases.hashicorp.com`)
  })

  test('programs have their own policy rules, and provider rules do not apply to them', async () => {
    const tokens = {
      a: createTokenConfig('a', { policy: 'providers' }),
      b: createTokenConfig('b', { policy: 'programs', inPath: true }),
    }
    await using other = await start({
      auth: { tokens },
      policy: { providers: { include: ['acme/*'] }, versions: { '*/*/*': '>= 9', terraform: '< 1.6' } },
      policies: { providers: { providers: {} }, programs: { programs: { exclude: ['opentofu'] } } },
    })
    const old = terraform.sums.replaceAll('1.9.8', '1.5.7')
    const statuses = (name: string) =>
      Promise.all(
        [old, terraform.sums, terragrunt.archive, RELEASE_SITE_PATHS.tofu].map(
          async (path) => (await other.request(path, as(name))).status,
        ),
      )
    expect(await statuses('a')).toEqual([404, 404, 404, 404])
    expect(await statuses('b')).toEqual([200, 404, 200, 404])
    expect((await other.request('/v1/client', as('b'))).json().programs).toEqual(['terraform', 'terragrunt'])
    const others = [old, `/t/${getTestToken('b')}${old}`, KEY]
    expect(await Promise.all(others.map(async (path) => (await other.request(path)).status))).toEqual([401, 200, 200])
    expect((await other.request(KEY)).body.toString()).toBe(site.key.asciiArmor)
  })
})

test("a program's minimum age counts from its signature date, and pre-releases can be hidden", async () => {
  site.files.delete((await site.publish('terraform', '1.10.1')).signature)
  await using other = await start({ policy: { minimumAgeFor: { terraform: '7d' }, preReleases: false } })
  expect(await listed(other)).toEqual(['1.9.8', '1.5.7'])
  expect(other.logText).toContain('its age is unknown')
  const response = await other.request(terraform.archive.replaceAll('1.9.8', '1.10.0'))
  expect([response.status, response.json().error]).toEqual([404, expect.stringMatching(/too new.*available on/)])
})

describe('operator commands for programs', () => {
  test('warm, pin, verify and purge accept program names such as "terraform"', async () => {
    await using other = await start()
    expect(
      await operate(other, 'warm', 'terraform@~> 1.9.0', 'terragrunt', '--platform', 'all', '--pin', 'tools'),
    ).toMatchObject({ code: 0 })
    expect((await operate(other, 'verify', 'terraform')).stdout).toMatch(/done.*: \d intact;/)
    expect((await operate(other, 'explain', 'terraform', '1.9.8')).stdout).toContain(site.key.keyId)
    await operate(other, 'purge', 'terraform', '--yes')
    const cached = async () => (await requestAdmin(other, '/packages')).json.items.length
    expect(await cached()).toBe(4)
    await operate(other, 'pin', 'delete', 'tools')
    await operate(other, 'purge', 'terraform', '--yes')
    expect(await cached()).toBe(2)
  })

  test('warm finds version files in and above a directory, but only if the mirror serves programs', async () => {
    const repository = await laptop.project({
      '.git/HEAD': '',
      '.terraform-version': '1.5.7\r\n',
      'live/main.tf': '',
      'live/.opentofu-version': 'latest:^1.8',
      'live/app/main.tf': '',
      '.config/mise.toml':
        '[env]\nTOKEN = "a-secret"\n[tools]\nterraform = "1.9"\nopentofu = "1.8"\nterragrunt = "system"\n',
      'live/app/.tool-versions': 'nodejs 24.0.0\nterragrunt 1.0.6\nterraform 0.0.1\n',
    })
    const args = ['warm', join(repository, 'live'), '--platform', CURRENT_PLATFORM]
    const { code, stdout } = await operate(mirror, ...args, '--strict')
    expect(code).toBe(0)
    for (const text of [
      `${TERRAFORM} 1.5.7 ${CURRENT_PLATFORM}`,
      'terragrunt 1.0.6',
      '"latest:^1.8" is not an exact',
      'app/.tool-versions:3',
      '.config/mise.toml: terragrunt',
      `${TERRAFORM} 1.9.8 ${CURRENT_PLATFORM}`,
      `tofu 1.8.0 ${CURRENT_PLATFORM}`,
    ])
      expect(stdout).toContain(text)
    const sent = await scanDirectoryForWarm(repository, { environment: {}, recursive: true, exclude: [] })
    expect(JSON.stringify(sent)).not.toContain('a-secret')
    await using without = await startMirror({ origin })
    expect(await operate(without, ...args, '--strict')).toMatchObject({ code: 0 })
  })

  test('warm warns of each version file that it cannot read, but only if the mirror serves programs', async () => {
    const files = { '.git/HEAD': '', 'main.tf': '# empty' }
    const invalid = await laptop.project({ ...files, 'mise.toml': 'TOKEN = "a-secret', '.miserc.toml': 'env = [' })
    const warned = await operate(mirror, 'warm', invalid, '--strict')
    const output = warned.stdout + warned.stderr
    expect(warned.code).toBe(0)
    expect(output).toMatch(/\.miserc\.toml: not read: it is not valid TOML.* mise\.toml/s)
    expect(output).not.toContain('a-secret')
    const binary = await laptop.project({ ...files, '.terraform-version': '1\0' })
    const unread = await operate(mirror, 'warm', binary, '--strict')
    expect([unread.code, unread.stdout]).toEqual([0, expect.stringContaining('.terraform-version: not read')])
    await using without = await startMirror({ origin })
    expect(await operate(without, 'warm', binary, '--strict')).toMatchObject({ code: 0 })
  })

  test('a pinned release that the mirror can never serve is a warning, but an outage or a lost signature fails', async () => {
    await using own = await startReleaseSite()
    own.files.delete((await own.publish('terragrunt', '0.97.0')).signature)
    own.files.delete((await own.publish('terragrunt', '0.98.0')).signature)
    own.files.delete((await own.publish('terraform', '0.15.5')).signature)
    own.files.set((await own.publish('terraform', '1.0.0')).sums, 503)
    await own.publish('terraform', '1.1.0', { platforms: ['plan9_amd64'] })
    await using online = await start({ programs: own.programs })
    await using sealed = await start({ mode: 'sealed', programs: {} })
    for (const [at, pin, isWarning] of [
      [online, 'terraform 9.9.9', true],
      [online, 'terraform 1.1.0', true],
      [online, 'terragrunt 0.97.0', true],
      [sealed, 'terraform 1.0.0', true],
      [online, 'terraform 1.0.0', false],
      [online, 'terraform 0.15.5', false],
      [online, 'terragrunt 0.98.0', false],
    ] as const) {
      const body = { configuration: { 'main.tf': '', '.tool-versions': pin } }
      for (const query of ['strict=true', 'strict=true&dryRun=true']) {
        const { status, json } = await requestAdmin(at, `/warm?${query}`, { method: 'POST', body })
        expect(status < 300, `${pin} ${query}`).toBe(isWarning)
        expect(json.coverage[isWarning ? 'warnings' : 'notCovered']).toMatchObject([{ file: '.tool-versions' }])
      }
    }
  })

  test('a sealed mirror imports a program only if its own trusted keys verify the signature', async () => {
    await Promise.all([mirror.request(terraform.archive), mirror.request(terragrunt.archive)])
    const file = join(laptop.root, 'programs.tar')
    expect(await operate(mirror, 'export', file, 'terraform', '1.9.8')).toMatchObject({ code: 0 })
    await using sealed = await start({ mode: 'sealed', programs: {} })
    const rejected = await operate(sealed, 'import', file)
    expect([rejected.code, rejected.stdout + rejected.stderr]).toEqual([
      1,
      expect.stringMatching(/programs\.terraform\.keys.*SIGNATURE_INVALID/),
    ])
    await sealed.reload({ mode: 'sealed', programs: site.programs })
    expect(await operate(sealed, 'import', file)).toMatchObject({ code: 0 })
    expect(await listed(sealed)).toEqual(['1.9.8'])
    for (const path of Object.values(terraform)) expect((await sealed.request(path)).body).toEqual(site.files.get(path))
    expect((await sealed.request(terragrunt.sums)).json().code).toBe('NOT_CACHED')
  })

  test('a mirror without programs imports them with a warning, and serves them once they are configured', async () => {
    const keys = { ...VENDOR_SIGNING_KEYS }
    onTestFinished(() => void Object.assign(VENDOR_SIGNING_KEYS, keys))
    Object.assign(VENDOR_SIGNING_KEYS, { terraform: site.key.asciiArmor })
    await mirror.request(terraform.archive)
    const file = join(laptop.root, 'unrequested.tar')
    await operate(mirror, 'export', file, 'terraform', '1.9.8')
    await using sealed = await start({ mode: 'sealed', programs: undefined })
    expect(await operate(sealed, 'import', file)).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('not served until'),
    })
    for (const command of [['verify'], ['export', `${file}.next`]])
      expect(await operate(sealed, ...command)).toMatchObject({ code: 0 })
    expect((await sealed.request(terraform.archive)).status).toBe(404)
    await sealed.reload({ mode: 'sealed', programs: {} })
    expect((await sealed.request(terraform.archive)).status).toBe(200)
  })

  test('an export in the layout of a network mirror has no programs', async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await Promise.all([mirror.request(terraform.archive), mirror.archive('acme/widget', '1.0.0', 'linux_amd64')])
    const file = join(laptop.root, 'providers')
    expect(await operate(mirror, 'export', file, '--layout', 'mirror')).toMatchObject({ code: 0 })
    expect(await readdir(file)).toEqual([origin.hosts[0]])
  })
})

test('doctor does not pick a cached program as its sample provider', async () => {
  await using other = await start()
  expect((await other.request(terraform.archive)).status).toBe(200)
  const log = createLog({ level: 'silent', format: 'json' }, { write: () => undefined })
  expect(await findAnyCachedPackage(other.dataDir, log)).toBeUndefined()
})
