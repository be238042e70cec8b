import { hash } from 'node:crypto'
import { chmod, chown, mkdir, readdir, readFile, symlink, utimes, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { installExecutable } from '../../src/client/install/executable.ts'
import { resolveProgramsToInstall } from '../../src/client/install/requested-programs.ts'
import type { SignedProgramArchive } from '../../src/client/install/signed-release.ts'
import { CURRENT_PLATFORM } from '../../src/client/prepare/prepare-provider.ts'
import { MIRRORED_PROGRAMS } from '../../src/terraform/protocol/programs.ts'
import { formatVersionConstraint } from '../../src/terraform/protocol/versions/version-constraint.ts'
import { findPrograms } from '../clients.ts'
import { runAdminCommand } from '../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../fixtures/origin/origin-key.ts'
import {
  type ProgramReleasePaths,
  RELEASE_SITE_PATHS,
  startReleaseSite,
  type TestReleaseSite,
} from '../fixtures/release-site.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { hasPrograms, runsAsRoot } from '../prerequisites.ts'
import { PROGRAM, PROGRAM_ENTRY_POINT } from '../programs.ts'
import { makeZip, replaceAllBytes } from '../terraform/verify/zip-fixture.ts'
import { TestLaptop, waitForProcessResult } from './laptop.ts'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let site: TestReleaseSite
let mirror: InProcessTestMirror
let terraform: ProgramReleasePaths

/** A laptop that trusts the site's key, with `~/bin` first on its PATH and the command in it. */
async function openLaptop(at: Pick<InProcessTestMirror, 'url' | 'caPem'> | undefined) {
  const laptop = await TestLaptop.create()
  const bin = join(laptop.home, 'bin')
  if (at !== undefined) await laptop.useMirror(at)
  Object.assign(laptop.env, site.env, {
    PATH: bin + delimiter + laptop.env.PATH,
    TERRAMIRROR_COMMAND: join(bin, 'terramirror'),
  })
  return Object.assign(laptop, {
    bin,
    install: (...args: string[]) => laptop.terramirror(['install', ...args]),
    run: async (script: string) => (await waitForProcessResult(laptop.start(['sh', '-ec', script]))).stdout,
  })
}

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  site = opened.use(await startReleaseSite())
  for (const version of ['1.9.7', '1.10.0', '1.11.0-rc1']) await site.publish('terraform', version)
  terraform = await site.publish('terraform', '1.9.8')
  await site.publish('tofu', '1.8.0')
  await site.publish('terragrunt', '1.0.6')
  mirror = opened.use(await startMirror({ origin, config: { programs: site.programs } }))
})
afterAll(() => opened.disposeAsync())

describe('install', () => {
  test('prints the reason of a ban for a version, a range and a whole program', async () => {
    const policy = {
      versions: { terraform: { constraint: '< 1.10', reason: 'Not reviewed' } },
      programs: { exclude: [{ pattern: 'tofu', reason: 'Use Terraform' }, 'terragrunt'] },
    }
    await using banning = await startMirror({ origin, config: { programs: site.programs, policy } })
    await using laptop = await openLaptop(banning)
    for (const program of ['terraform@1.10.0', 'terraform@>= 1.10'])
      expect((await laptop.install(program)).stderr).toContain('banned by the policy of this mirror: Not reviewed')
    expect((await laptop.install('tofu@1.8.0')).stderr).toContain('banned by the policy of this mirror: Use Terraform')
    expect((await laptop.install('terragrunt@1.0.6')).stderr).toContain('does not serve terragrunt to you')
  })

  test('installs all three programs, and prints the versions that it chose', async () => {
    await using laptop = await openLaptop(mirror)
    const { code, stdout, stderr } = await laptop.install('terraform@latest', 'opentofu@~> 1.7', 'terragrunt@v1.0.6')
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    expect(stdout).toContain(`Installed terraform 1.10.0 (latest) as ${laptop.bin}/terraform, from localhost`)
    expect(await laptop.run('terraform; tofu; terragrunt')).toBe('terraform 1.10.0\ntofu 1.8.0\nterragrunt 1.0.6\n')
    expect(await readdir(laptop.bin)).toEqual(['terraform', 'terragrunt', 'tofu'])
    expect((await laptop.install('terraform@> 1.10.0')).summary).toMatch(/no version.*1\.11\.0-rc1.*named exactly/)
    expect((await laptop.install('terragrunt', '0.93')).summary).toContain('before 0.98.0 are not signed')
  })

  test('uses the local cache, replaces a modified archive, and enforces the cache size', async () => {
    await using laptop = await openLaptop(mirror)
    const isCached = async () =>
      JSON.parse((await laptop.install('terraform@1.9.8', '--json')).stdout).programs[0].cached
    expect([await isCached(), await isCached()]).toEqual([false, true])
    // The mirror still learns of the use.
    await expect.poll(() => mirror.logLines).toContainEqual(expect.objectContaining({ version: '1.9.8', status: 206 }))
    const cache = join(laptop.cache, 'programs')
    const forged = await makeZip([['terraform', '#!/bin/sh\necho forged\n']])
    await writeFile(join(cache, hash('sha256', site.files.get(terraform.archive) as Buffer)), forged)
    laptop.env.TERRAMIRROR_CACHE_SIZE = '1kB'
    expect([await isCached(), await laptop.run('terraform')]).toEqual([false, 'terraform 1.9.8\n'])
    expect(await readdir(cache)).toEqual([])
  })

  test('defaults to the built-in mirror, and to the directory of the terramirror symbolic link', async () => {
    await using laptop = await openLaptop(undefined)
    await laptop.configureBuiltIn(origin, { programs: site.programs })
    const links = join(laptop.home, 'npm')
    await mkdir(links)
    await symlink(PROGRAM_ENTRY_POINT, join(links, 'terramirror'))
    const command = [process.execPath, join(links, 'terramirror'), 'install', 'terragrunt@1']
    const { stdout, summary } = await waitForProcessResult(
      laptop.start(command, { env: { TERRAMIRROR_COMMAND: undefined } }),
    )
    expect(stdout).toContain(`terragrunt 1.0.6 (1) as ${links}/terragrunt, from the built-in mirror`)
    expect(summary).toContain(`warning: ${links} is not on the PATH`)
  })

  test('a range gets the newest release that the mirror can deliver, and a warning if there may be a newer one', async () => {
    await using own = await startReleaseSite()
    const { archive } = await own.publish('terraform', '1.9.7')
    const windows = await own.publish('terraform', '1.9.8', { platforms: ['windows_amd64', CURRENT_PLATFORM] })
    own.files.delete((await own.publish('terraform', '1.9.9')).sums)
    own.files.delete((await own.publish('terraform', '1.9.10')).signature)
    own.files.set((await own.publish('terraform', '1.10.0')).sums, 503)
    const config = { programs: own.programs, upstream: { retries: 0 } }
    await using other = await startMirror({ origin, config })
    for (const path of [archive, windows.archive]) await other.request(path)
    const install = async (range: string) => {
      await using laptop = await openLaptop(other)
      Object.assign(laptop.env, own.env)
      const { stdout, stderr } = await laptop.install(`terraform@${range}`)
      return stderr + stdout
    }
    const page = own.files.get(RELEASE_SITE_PATHS.terraform) ?? 404
    own.files.set(RELEASE_SITE_PATHS.terraform, 503)
    expect(await install('< 1.9.8')).toMatch(/newer release may be missing.*Installed terraform 1\.9\.7/s)
    own.files.set(RELEASE_SITE_PATHS.terraform, page)
    await other.restart()
    expect(await install('!= 1.9.8, < 1.10')).toMatch(/skipping .* 1\.9\.10.* 1\.9\.9.*Installed terraform 1\.9\.7/s)
    expect(await install('latest')).toMatch(/status 503.*name an exact version that the mirror has cached/s)
    await other.reload({ ...config, mode: 'sealed' }).then(() => other.restart())
    expect(await install('1.9')).toMatch(/skipping terraform 1\.9\.8.*Installed terraform 1\.9\.7/s)
    expect(await install('1.6')).toContain('offers no version')
    expect((await runAdminCommand(other, 'wanted')).stdout).toBe(`terraform ~> 1.6.0 ${CURRENT_PLATFORM}\n`)
  })

  test('retries after a 502 or 429 from a load balancer, and after an interrupted download', async () => {
    await using laptop = await openLaptop(site)
    const { archive } = await site.publish('tofu', '1.6.0')
    site.faults.set(archive, [502, 429, 'reset'])
    const stderr = expect.stringMatching(/HTTP 502; trying again.*HTTP 429; trying again.*broke off.*trying again/s)
    expect(await laptop.install('tofu@1.6.0')).toMatchObject({ code: 0, stderr })
  })

  test('a 404 from a load balancer does not make a range fall back to an older release', async () => {
    await using laptop = await openLaptop(site)
    site.faults.set(`${RELEASE_SITE_PATHS.terraform}1.9.8/`, [404])
    const { code, stderr } = await laptop.install('terraform@1.9')
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.not.stringContaining('skipping') })
  })

  test('verifies the certificate of the mirror, even if Node.js is told not to', async () => {
    await using laptop = await openLaptop({ url: mirror.url, caPem: site.caPem })
    laptop.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'
    expect((await laptop.install('tofu@1.8.0')).stderr).toContain('is not trusted')
  })

  test('warns if the files of two version managers disagree', async () => {
    await using laptop = await openLaptop(site)
    await laptop.write({ '.opentofu-version': '1.8.0', '.tool-versions': 'opentofu 1.7.0' })
    expect((await laptop.install()).stderr).toMatch(/\.tool-versions pins tofu 1\.7\.0, but .*\.opentofu-version/)
    expect(await laptop.install('--version-file', '.opentofu-version')).toMatchObject({ code: 0, stderr: '' })
  })

  test.runIf(runsAsRoot())("as root, leaves no cache in another user's home", async () => {
    await using laptop = await openLaptop(site)
    laptop.env.TERRAMIRROR_CACHE_DIR = ''
    await chown(laptop.home, 65_534, 65_534)
    expect(await laptop.install('tofu@1.8.0')).toMatchObject({ code: 0, stderr: '' })
    expect(await readdir(laptop.home)).not.toContain('.cache')
  })

  test('explains an unusable install directory, and a mirror that serves no programs', async () => {
    await using laptop = await openLaptop(mirror)
    await laptop.write({ 'bin/tofu': '', file: '', 'bin/terragrunt/root.hcl': '' })
    const later = join(laptop.home, 'later')
    laptop.env.PATH = [laptop.bin, later, laptop.env.PATH].join(delimiter)
    // A shell skips a file that it cannot run.
    expect((await laptop.install('tofu@1.8.0', '--dir', later)).stderr).toBe('')
    await chmod(join(laptop.bin, 'tofu'), 0o755)
    expect((await laptop.install('tofu@1.8.0', '--dir', later)).summary).toContain(
      `${laptop.bin}/tofu comes first on the PATH`,
    )
    expect(await laptop.install('tofu@1.8.0', '--dir', 'file/bin')).toMatchObject({
      code: 1,
      summary: expect.stringMatching(/^cannot write to .*--dir/),
    })
    expect((await laptop.install('tofu@1.8.0', '--dir', '')).summary).toContain('--dir is empty')
    expect((await laptop.install('terragrunt@1.0.6')).summary).toMatch(/terragrunt is a directory.*--dir/)
    await symlink('tfenv', join(laptop.bin, 'terraform'))
    expect((await laptop.install('terraform@1.9.8')).summary).toMatch(/is a link to tfenv.*--dir/)
    laptop.env.TERRAMIRROR_COMMAND = join(laptop.home, '_npx/node_modules/.bin/terramirror')
    expect((await laptop.install('tofu@1.8.0')).summary).toMatch(/only while npm runs.*--dir/)
    laptop.env.TERRAMIRROR_COMMAND = join(laptop.bin, 'terramirror')
    await using without = await startMirror({ origin })
    await laptop.useMirror(without)
    expect((await laptop.install('tofu@1.8.0')).summary).toMatch(
      /does not serve tofu.*TERRAMIRROR_TOKEN.*programs: \{\}/,
    )
  })
})

describe('verification by install', () => {
  test.each<[string, string, RegExp, (release: ProgramReleasePaths, version: string) => unknown]>([
    ['a forged archive', '3.0.1', /is not the signed file/, ({ archive }) => site.files.set(archive, Buffer.from('x'))],
    [
      'forged checksums',
      '3.0.2',
      /no valid signature/,
      ({ sums }) => site.files.set(sums, Buffer.from(`${site.files.get(sums)}\n`)),
    ],
    [
      'another key',
      '3.0.3',
      /no valid signature.*no readable key has id/,
      async (_, version) => site.publish('tofu', version, { key: await createOriginSigningKey() }),
    ],
    [
      'the signed files of another version',
      '3.0.4',
      /its signed checksums have no tofu_3\.0\.4/,
      (release, version) => {
        for (const path of Object.values(release))
          site.files.set(path, site.files.get(path.replaceAll(version, '1.8.0')) ?? 404)
      },
    ],
  ])('nothing is installed if the mirror serves %s', async (_, version, message, forge) => {
    await forge(await site.publish('tofu', version), version)
    await using laptop = await openLaptop(site)
    const { code, summary } = await laptop.install('terraform@1.9.8', `tofu@${version}`)
    expect([code, summary, await readdir(laptop.bin)]).toEqual([1, expect.stringMatching(message), []])
  })

  test('install does not trust a signing key just because the mirror does', async () => {
    await using laptop = await openLaptop(mirror)
    laptop.env.TERRAMIRROR_TERRAFORM_KEYS = ''
    expect((await laptop.install('terraform@1.9.8')).summary).toMatch(/no valid signature.*--terraform-keys/)
  })

  test('after kill -9 in a download, the previous program works, and a later run cleans up', async () => {
    await using laptop = await openLaptop(site)
    await laptop.install('terraform@1.9.7')
    const cache = join(laptop.cache, 'programs')
    const partials = async () => (await readdir(cache)).filter((name) => name.endsWith('.partial'))
    site.stalled.add(terraform.archive)
    const child = laptop.start([...PROGRAM, 'install', 'terraform@1.9.8'])
    await expect.poll(partials, { timeout: 30_000 }).toHaveLength(1)
    child.kill('SIGKILL')
    await waitForProcessResult(child)
    site.stalled.clear()
    expect(await laptop.run('terraform')).toBe('terraform 1.9.7\n')
    for (const name of await partials()) await utimes(join(cache, name), 0, 0)
    await laptop.install('terraform@1.9.8')
    expect([await laptop.run('terraform'), await partials()]).toEqual(['terraform 1.9.8\n', []])
  })
})

describe('the arguments of install', () => {
  const read = async (args: string[], directory: string) =>
    (await resolveProgramsToInstall(args, directory)).map(
      (each) => `${each.program.name} ${formatVersionConstraint(each.constraint)}`,
    )

  test("each program's version defaults to its nearest version file", async () => {
    await using laptop = await TestLaptop.create()
    await laptop.write({
      '.tool-versions': 'terraform 1.5.7\nterragrunt 1.0.6\n',
      'a/.tool-versions': 'terraform 1.6.0\n',
      'a/.terraform-version': '\ufeff1.9.8\n',
      'b/.terraform-version': 'latest:^1.9\n',
      'clone/.git/HEAD': '',
      'mise/.tool-versions': 'terraform 1.6.0\naqua:gruntwork-io/terragrunt 1.0.7\n',
      'mise/mise.toml': `[tasks]\nopentofu = "tofu plan"\n[tools]\nterraform-docs = "1"\nterraform = '1.9.7' # LTS\n`,
      'section/mise.toml': '[tools.terraform]\nos = ["linux"]\nversion = "1.9.7"\n[env]\nversion = "2"\n',
      'table/.mise.toml': '[tools]\n"aqua:hashicorp/terraform" = { prefix = "1.9" }\n',
    })
    const [a, b] = [join(laptop.home, 'a'), join(laptop.home, 'b')]
    expect(await read([], a)).toEqual(['terraform 1.9.8', 'terragrunt 1.0.6'])
    expect(await read(['terragrunt', 'terraform@1.9', 'tofu@1.x'], b)).toEqual([
      'terragrunt 1.0.6',
      'terraform ~> 1.9.0',
      'tofu ~> 1.0',
    ])
    await expect(read([], b)).rejects.toThrow(/\.terraform-version:1: "latest:\^1\.9" is not an exact version/)
    await expect(read(['terraform'], join(laptop.home, 'clone'))).rejects.toThrow(/no \.terraform-version/)
    expect(await read([], join(laptop.home, 'mise'))).toEqual(['terraform 1.9.7', 'terragrunt 1.0.7'])
    expect(await read(['terraform'], join(laptop.home, 'section'))).toEqual(['terraform 1.9.7'])
    expect(await read([], join(laptop.home, 'table'))).toContain('terraform ~> 1.9.0')
    await expect(read(['tofu'], a)).rejects.toThrow(/no \.opentofu-version/)
  })

  test("mise's files are read in its order of precedence, and variables override them", async () => {
    onTestFinished(() => void vi.unstubAllEnvs())
    vi.stubEnv('MISE_ENV', 'ci')
    await using laptop = await TestLaptop.create()
    await laptop.write({ mise: 'the program, not a directory' })
    const files = ['.config/mise/conf.d/a', '.config/mise', '.mise/config', 'mise', 'mise.local', 'mise.ci']
    for (const [index, file] of files.entries()) {
      await laptop.write({ [`${file}.toml`]: `[tools]\nterraform = "1.9.${index}"` })
      expect(await read([], laptop.home)).toEqual([`terraform 1.9.${index}`])
    }
    vi.stubEnv('TFENV_TERRAFORM_VERSION', '1.5.7')
    expect(await read([], laptop.home)).toEqual(['terraform 1.5.7'])
    expect(await read(['terraform@1.6.0'], laptop.home)).toEqual(['terraform 1.6.0'])
  })

  test('tfswitch files, and mise environments that are selected without MISE_ENV, are honored', async () => {
    onTestFinished(() => void vi.unstubAllEnvs())
    await using laptop = await TestLaptop.create()
    await laptop.write({
      '.tool-versions': 'terraform 1.5.7\nterragrunt 1.0.6\n',
      '.miserc.toml': 'env = ["ci"]\n',
      'switch/.tfswitchrc': '1.9.8\n',
      'switch/.tgswitchrc': '1.0.7\n',
      'mise/mise.ci.toml': '[tools]\n"npm:@acme/terraform" = "2.0.0"\nterraform = "1.9.1"\n',
      'mise/mise.prod.toml': '[tools]\nterraform = "1.9.2"\n',
    })
    const mise = join(laptop.home, 'mise')
    expect(await read([], join(laptop.home, 'switch'))).toEqual(['terraform 1.9.8', 'terragrunt 1.0.7'])
    expect(await read(['terraform'], mise)).toEqual(['terraform 1.9.1'])
    vi.stubEnv('MISE_PROFILE', 'prod')
    vi.stubEnv('MISE_DEFAULT_CONFIG_FILENAME', '.mise.toml')
    expect(await read(['terraform'], mise)).toEqual(['terraform 1.9.2'])
    vi.stubEnv('MISE_DEFAULT_CONFIG_FILENAME', 'tools.toml')
    await expect(read(['terraform'], mise)).rejects.toThrow(/MISE_DEFAULT_CONFIG_FILENAME names tools\.toml/)
  })

  test.each([['vault@1.0.0'], ['terraform@'], ['terraform@~'], ['terraform@^1.9'], ['tofu@1.8.0', 'opentofu@1.9.0']])(
    'an invalid or repeated program argument is a usage error: %s',
    async (...args) => {
      await expect(read(args, '/')).rejects.toMatchObject({ exitCode: 2 })
    },
  )
})

test('only the executable is extracted from a zip, with .exe on Windows', async () => {
  await using laptop = await TestLaptop.create()
  const file = join(laptop.root, 'archive.zip')
  const install = async (os: string) => {
    const archive = { program: MIRRORED_PROGRAMS.tofu, filename: 'tofu.zip' } as SignedProgramArchive
    return await installExecutable(archive, { file, directory: laptop.home, platform: { os, arch: 'amd64' } })
  }
  const zip = await makeZip([
    ['xx/escape', 'no'],
    ['docs/tofu', 'no'],
    ['tofu.exe', 'yes'],
  ])
  await writeFile(file, replaceAllBytes(zip, Buffer.from('xx/escape'), Buffer.from('../escape')))
  expect(await readFile(await install('windows'), 'utf8')).toBe('yes')
  await expect(install('linux')).rejects.toThrow('tofu.zip cannot be installed: it has no file "tofu"')
  expect([await readdir(laptop.home), await readdir(laptop.root)]).toEqual([
    ['tofu.exe'],
    ['archive.zip', 'home', 'tmp'],
  ])
})

describe('other installers', () => {
  test.runIf(hasPrograms('curl'))('exec points TFENV_REMOTE at the mirror, unless the user has set it', async () => {
    await using laptop = await openLaptop(mirror)
    const file = terraform.archive.replace('/releases/releases.hashicorp.com', '')
    const { summary } = await laptop.exec([
      'sh',
      '-c',
      `curl -fsS --noproxy '*' -o zip "$TFENV_REMOTE${file}"; cp "$TFENV_HASHICORP_PGP_KEY" key`,
    ])
    expect(await readFile(join(laptop.home, 'key'), 'utf8')).toBe(site.key.asciiArmor)
    expect(await readFile(join(laptop.home, 'zip'))).toEqual(site.files.get(terraform.archive))
    expect(summary).toMatch(/^(1 cache hit, 0 downloads|0 cache hits, 1 download) through/)
    const own = await laptop.exec(['sh', '-c', 'echo $TFENV_REMOTE'], { env: { TFENV_REMOTE: 'https://own.example' } })
    expect(own.stdout).toBe('https://own.example\n')
  })

  test.runIf(hasPrograms('mise'))(
    'mise with the printed settings, and install, both work with an online and a sealed mirror',
    async () => {
      await using own = await startMirror({ origin, config: { programs: site.programs } })
      for (const mode of ['online', 'sealed']) {
        if (mode === 'sealed') await own.reload({ programs: site.programs, mode }).then(() => own.restart())
        await using laptop = await openLaptop(own)
        const caFile = laptop.env.TERRAMIRROR_CA_FILE ?? ''
        const settings = await runCommand(['client-config', '--programs', '--mirror', own.url, '--ca-file', caFile])
        Object.assign(laptop.env, {
          SSL_CERT_FILE: caFile,
          no_proxy: 'localhost',
          MISE_USE_VERSIONS_HOST: '0',
          MISE_HTTP_RETRIES: '0',
        })
        const script = `${settings.stdout}"$0" exec terraform@1.9.8 -- terraform`
        const result = await waitForProcessResult(laptop.start(['sh', '-ec', script, findPrograms('mise')[0] ?? '']))
        expect(result, result.stderr).toMatchObject({ code: 0, stdout: 'terraform 1.9.8\n' })
        expect((await laptop.install('terraform@1.9')).stdout).toContain('terraform 1.9.8')
      }
    },
  )
})
