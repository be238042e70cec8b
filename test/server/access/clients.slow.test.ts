import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { bothServicesConfig, recommendedConfig } from '../../fixtures/module-client.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { createWorkspace, credentialsConfig, terraformAvailable, type Workspace } from '../../fixtures/terraform-cli.ts'
import { IssuerKey, identityEntry } from './issuer.ts'
import { HOST, startTeamsOrigin, tokenOf, twoTeams } from './two-teams.ts'

const RED = tokenOf('red')
const key = new IssuerKey()
let origin: TestOrigin

interface AuthSetup {
  readonly cliConfig: string
  readonly env?: Record<string, string>
  readonly netrc?: string
}

const byCredentials = (url: string, token: string) =>
  recommendedConfig(url) + credentialsConfig(new URL(url).host, token) + credentialsConfig(HOST, token)
/** Clients reject a user name in the URLs of a `host` block, so that still needs the token under the origin's name. */
const byUserInfo = (url: string, token: string) =>
  recommendedConfig(url).replace('https://', `https://me:${token}@`) + credentialsConfig(HOST, token)

const AUTH_SETUPS: Record<string, (url: string) => AuthSetup> = {
  'credentials blocks': (url) => ({ cliConfig: byCredentials(url, RED) }),
  'user-info in the URL': (url) => ({ cliConfig: byUserInfo(url, RED) }),
  'a host block and TF_TOKEN': (url) => ({
    cliConfig: bothServicesConfig(url),
    env: { [`TF_TOKEN_${HOST.replaceAll('.', '_')}`]: RED },
  }),
  'a token in the path': (url) => ({
    cliConfig: bothServicesConfig(`${url}t/${RED}/`) + credentialsConfig(HOST, 'of-the-origin'),
  }),
  'credentials and .netrc': (url) => ({
    cliConfig: byCredentials(url, RED),
    netrc: `machine ${new URL(url).host} login me password ${RED}\n`,
  }),
  'a JWT as Basic and as Bearer': (url) => ({ cliConfig: byUserInfo(url, key.jwt()) }),
}

beforeAll(async () => {
  origin = await startTeamsOrigin(['1.0.0'])
  key.publishAt(origin)
})
afterAll(() => origin[Symbol.asyncDispose]())

function open({ caPem }: TestMirror, setup: AuthSetup): Promise<Workspace> {
  return createWorkspace({ providers: { widget: { source: `${HOST}/red/widget` } }, caPem, ...setup })
}

describe.runIf(terraformAvailable())('Terraform with a mirror that requires a token', () => {
  test.each(Object.entries(AUTH_SETUPS))(
    'runs init (uncached and cached), providers lock and providers mirror with %s',
    async (_, createSetup) => {
      await using mirror = await startMirror({ origin, config: twoTeams({ identities: [identityEntry(origin)] }) })
      const setup = createSetup(mirror.url)
      await using workspace = await open(mirror, setup)
      await writeFile(join(workspace.dir, 'net.tf'), `module "net" {\n  source = "${HOST}/red/net/aws"\n}\n`)
      if (setup.netrc !== undefined) await writeFile(join(workspace.dir, '../home/.netrc'), setup.netrc)
      const run = async (...args: string[]) => {
        const { code, output } = await workspace.run(args)
        expect(code, output).toBe(0)
      }
      for (const _ of ['cold', 'warm']) {
        await workspace.reset()
        await run('init')
        expect(await workspace.installed()).toHaveLength(1)
        expect(await readFile(join(workspace.dir, '.terraform/modules/net/main.tf'), 'utf8')).toBe('# net\n')
      }
      await run('providers', 'lock', '-platform=linux_amd64', '-platform=linux_arm64')
      expect((await workspace.lockFile()).match(/h1:/g)).toHaveLength(2)
      await run('providers', 'mirror', 'copy')
      expect(await readFile(join(workspace.dir, `copy/${HOST}/red/widget/index.json`), 'utf8')).toContain('1.0.0')
      expect(mirror.logText).not.toContain('planted')
    },
  )

  test.each([
    ['no', /CREDENTIALS_MISSING/],
    ['revoked', /TOKEN_REVOKED/],
    ['expired', /TOKEN_EXPIRED/],
    ['foreign', /TOKEN_UNKNOWN/],
  ])('fails init with %s credentials, and prints the cause', async (name, cause) => {
    await using mirror = await startMirror({ origin, config: twoTeams() })
    const cliConfig = name === 'no' ? recommendedConfig(mirror.url) : byCredentials(mirror.url, tokenOf(name))
    await using workspace = await open(mirror, { cliConfig })
    // For providers, clients print their own message for every 401.
    expect(await workspace.run(['init'])).toMatchObject({
      code: 1,
      output: expect.stringMatching(/authentication\s+credentials/),
    })
    await writeFile(join(workspace.dir, 'net.tf'), `module "net" {\n  source = "${HOST}/red/net/aws"\n}\n`)
    expect(await workspace.run(['init'])).toMatchObject({ code: 1, output: expect.stringMatching(cause) })
  })
})
