import { describe, expect, test } from 'vitest'
import { ReleaseSiteUpstream } from '../../../../src/server/upstream/release-site/release-site-upstream.ts'
import { PROGRAM_VERSION_LIST_SOURCES } from '../../../../src/server/upstream/release-site/version-sources.ts'
import {
  MIRRORED_PROGRAMS,
  type MirroredProgram,
  type ProgramName,
} from '../../../../src/terraform/protocol/programs.ts'
import { authenticateRelease } from '../../../../src/terraform/verify/authenticate-release.ts'
import {
  overrideProgramKeysAndFilenames,
  readProgramSigningKeys,
} from '../../../../src/terraform/verify/program-keys.ts'
import { hasTestVectors, readTestVectorBytes } from '../../../terraform/verify/vectors.ts'
import { MemoryOriginClient } from '../memory-origin-client.ts'

const request = { signal: new AbortController().signal, hops: [] }

function open(name: ProgramName, files: Record<string, string | Buffer | object>) {
  const client = new MemoryOriginClient()
  for (const [url, body] of Object.entries(files)) client.on(url, { body })
  const program = MIRRORED_PROGRAMS[name]
  const { address } = program
  const upstream = new ReleaseSiteUpstream({ program, url: undefined, client, maxArchiveBytes: 1 })
  return {
    versions: async () => (await upstream.versions(address, request)).versions.map(({ version }) => version),
    release: (spelling: string) =>
      upstream.release(
        { address, spelling, platforms: [], includeUnlistedPlatforms: true, softDeadline: request.signal },
        request,
      ),
  }
}

describe("the vendors' version lists", () => {
  test("versions come from an HTML page (Terraform), JSON (OpenTofu) or signed releases' git tags (Terragrunt)", async () => {
    const page = '<a href="../">../</a><a href="/terraform/1.10.0-rc1/">x</a><a href="/terraform/1.9.8/">x</a>'
    expect(await open('terraform', { 'https://releases.hashicorp.com/terraform/': page }).versions()).toEqual([
      '1.9.8',
      '1.10.0-rc1',
    ])
    const api = { versions: [{ id: '1.8.0', files: [] }, { id: 'nightly' }, null] }
    expect(await open('tofu', { 'https://get.opentofu.org/tofu/api.json': api }).versions()).toEqual(['1.8.0'])
    const names = ['heads/v9.0.0', 'tags/alpha2025', 'tags/v0.97.2', 'tags/v0.98.0', 'tags/v1.0.6', 'tags/v1.0.6^{}']
    const refs = names.map((name) => `003f${'a'.repeat(40)} refs/${name}\n`).join('')
    const url = 'https://github.com/gruntwork-io/terragrunt.git/info/refs?service=git-upload-pack'
    expect(await open('terragrunt', { [url]: refs }).versions()).toEqual(['0.98.0', '1.0.6'])
  })

  test('the git login is sent only to a git endpoint, and the list is fetched anonymously if it is rejected', async () => {
    const gitLogin = { user: 'x-access-token', password: 'expired' }
    const client = new MemoryOriginClient()
      .on(PROGRAM_VERSION_LIST_SOURCES.terragrunt.url, ({ login }) => ({
        status: login ? 401 : 200,
        body: 'a refs/tags/v1.0.6\n',
      }))
      .on(PROGRAM_VERSION_LIST_SOURCES.tofu.url, { status: 403, body: '' })
    const list = (program: MirroredProgram) =>
      new ReleaseSiteUpstream({ program, url: undefined, client, gitLogin, maxArchiveBytes: 1 }).versions(
        program.address,
        request,
      )
    expect((await list(MIRRORED_PROGRAMS.terragrunt)).versions).toHaveLength(1)
    await expect(list(MIRRORED_PROGRAMS.tofu)).rejects.toThrow(/firewall.*programs\.tofu\.url/)
    expect(client.requests.map(({ login }) => login)).toEqual([gitLogin, undefined, undefined])
  })

  test('a missing or empty version list is an upstream error, so that the cached list stays in use', async () => {
    await expect(open('terraform', {}).versions()).rejects.toMatchObject({ code: 'UPSTREAM_STATUS' })
    const portal = open('terraform', { 'https://releases.hashicorp.com/terraform/': '<h1>Sign in</h1>' })
    await expect(portal.versions()).rejects.toMatchObject({ code: 'UPSTREAM_INVALID' })
  })
})

describe('program releases', () => {
  test.runIf(hasTestVectors)("an old Terraform release is verified with HashiCorp's reissued signature", async () => {
    const name = 'terraform_0.13.1_SHA256SUMS'
    const url = `https://releases.hashicorp.com/terraform/0.13.1/${name}`
    const read = (suffix: string) => readTestVectorBytes(`signatures/terraform_0.13.1/${name}${suffix}`)
    const files = {
      [url]: read(''),
      [`${url}.sig`]: read('.348FFC4C.sig'),
      [`${url}.72D7468F.sig`]: read('.72D7468F.sig'),
    }
    const keys = await readProgramSigningKeys(MIRRORED_PROGRAMS.terraform, undefined, '')
    const release = overrideProgramKeysAndFilenames(
      await open('terraform', files).release('0.13.1'),
      MIRRORED_PROGRAMS.terraform,
      '0.13.1',
      keys,
    )
    const rules = { signatures: 'required', expiredKeys: 'accept', everSigned: false } as const
    const { packages, rejected } = await authenticateRelease(release, rules, new Date())
    expect(rejected).toEqual([])
    expect(packages.map(({ published }) => published.archiveUrl)).toContain(
      'https://releases.hashicorp.com/terraform/0.13.1/terraform_0.13.1_linux_amd64.zip',
    )
    // An import could claim this.
    const relabeled = await authenticateRelease(
      overrideProgramKeysAndFilenames(release, MIRRORED_PROGRAMS.terraform, '1.9.8', keys),
      rules,
      new Date(),
    )
    expect([relabeled.packages, relabeled.rejected[0]?.error.code]).toEqual([[], 'CHECKSUM_MISSING'])
  })

  test.runIf(hasTestVectors)(
    'only the zips of an OpenTofu release count as platforms, not its Linux packages',
    async () => {
      const url = 'https://github.com/opentofu/opentofu/releases/download/v1.6.0/tofu_1.6.0_SHA256SUMS'
      const sums = readTestVectorBytes('signatures/tofu_1.6.0-cosign/tofu_1.6.0_SHA256SUMS')
      const { platforms } = await open('tofu', { [url]: sums, [`${url}.gpgsig`]: 'x' }).release('1.6.0')
      expect(platforms).toHaveLength(sums.toString().split('.zip').length - 1)
    },
  )

  test('an unsigned Terragrunt release is rejected, and the error names the first signed version', async () => {
    const url = 'https://github.com/gruntwork-io/terragrunt/releases/download/v0.80.0/SHA256SUMS'
    const site = open('terragrunt', { [url]: `${'a'.repeat(64)}  terragrunt_linux_amd64\n` })
    await expect(site.release('0.80.0')).rejects.toThrow(/has no OpenPGP signature.*signed since 0\.98\.0/)
  })
})
