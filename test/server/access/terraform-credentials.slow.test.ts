import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { providerAndModuleHostBlock, recommendedCliConfig } from '../../fixtures/module-client.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import {
  createWorkspace,
  credentialsConfig,
  type TerraformWorkspace,
  terraformAvailable,
} from '../../fixtures/terraform-cli.ts'
import { createIdentityConfig, TestJwtSigningKey } from './issuer.ts'
import { getTestToken, SHARED_REGISTRY_HOST, startTwoTeamsOrigin, twoTeamsConfig } from './two-teams.ts'

const RED = getTestToken('red')
const key = new TestJwtSigningKey()
let origin: TestOrigin

interface AuthSetup {
  readonly cliConfig: string
  readonly env?: Record<string, string>
  readonly netrc?: string
}

const byCredentials = (url: string, token: string) =>
  recommendedCliConfig(url) +
  credentialsConfig(new URL(url).host, token) +
  credentialsConfig(SHARED_REGISTRY_HOST, token)
/** Clients reject a user name in the URLs of a `host` block, so that still needs the token under the origin's name. */
const byUserInfo = (url: string, token: string) =>
  recommendedCliConfig(url).replace('https://', `https://me:${token}@`) + credentialsConfig(SHARED_REGISTRY_HOST, token)

const AUTH_SETUPS: Record<string, (url: string) => AuthSetup> = {
  'credentials blocks': (url) => ({ cliConfig: byCredentials(url, RED) }),
  'user-info in the URL': (url) => ({ cliConfig: byUserInfo(url, RED) }),
  'a host block and TF_TOKEN': (url) => ({
    cliConfig: providerAndModuleHostBlock(url),
    env: { [`TF_TOKEN_${SHARED_REGISTRY_HOST.replaceAll('.', '_')}`]: RED },
  }),
  'a token in the path': (url) => ({
    cliConfig: providerAndModuleHostBlock(`${url}t/${RED}/`) + credentialsConfig(SHARED_REGISTRY_HOST, 'of-the-origin'),
  }),
  'credentials and .netrc': (url) => ({
    cliConfig: byCredentials(url, RED),
    netrc: `machine ${new URL(url).host} login me password ${RED}\n`,
  }),
  'a JWT as Basic and as Bearer': (url) => ({ cliConfig: byUserInfo(url, key.jwt()) }),
}

beforeAll(async () => {
  origin = await startTwoTeamsOrigin(['1.0.0'])
  key.publishAt(origin)
})
afterAll(() => origin[Symbol.asyncDispose]())

function open({ caPem }: TestMirror, setup: AuthSetup): Promise<TerraformWorkspace> {
  return createWorkspace({ providers: { widget: { source: `${SHARED_REGISTRY_HOST}/red/widget` } }, caPem, ...setup })
}

describe.runIf(terraformAvailable())('Terraform with a mirror that requires a token', () => {
  test.each(Object.entries(AUTH_SETUPS))(
    'runs init (uncached and cached), providers lock and providers mirror with %s',
    async (_, createSetup) => {
      await using mirror = await startMirror({
        origin,
        config: twoTeamsConfig({ identities: [createIdentityConfig(origin)] }),
      })
      const setup = createSetup(mirror.url)
      await using workspace = await open(mirror, setup)
      await writeFile(
        join(workspace.dir, 'net.tf'),
        `module "net" {\n  source = "${SHARED_REGISTRY_HOST}/red/net/aws"\n}\n`,
      )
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
      expect(
        await readFile(join(workspace.dir, `copy/${SHARED_REGISTRY_HOST}/red/widget/index.json`), 'utf8'),
      ).toContain('1.0.0')
      expect(mirror.logText).not.toContain('planted')
    },
  )

  test.each([
    ['no', /CREDENTIALS_MISSING/],
    ['revoked', /TOKEN_REVOKED/],
    ['expired', /TOKEN_EXPIRED/],
    ['foreign', /TOKEN_UNKNOWN/],
  ])('fails init with %s credentials, and prints the cause', async (name, cause) => {
    await using mirror = await startMirror({ origin, config: twoTeamsConfig() })
    const cliConfig = name === 'no' ? recommendedCliConfig(mirror.url) : byCredentials(mirror.url, getTestToken(name))
    await using workspace = await open(mirror, { cliConfig })
    // For providers, clients print their own message for every 401.
    expect(await workspace.run(['init'])).toMatchObject({
      code: 1,
      output: expect.stringMatching(/authentication\s+credentials/),
    })
    await writeFile(
      join(workspace.dir, 'net.tf'),
      `module "net" {\n  source = "${SHARED_REGISTRY_HOST}/red/net/aws"\n}\n`,
    )
    expect(await workspace.run(['init'])).toMatchObject({ code: 1, output: expect.stringMatching(cause) })
  })
})
