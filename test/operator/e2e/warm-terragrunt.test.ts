import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { expect, test } from 'vitest'
import { findPrograms } from '../../clients.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { bufferBody } from '../../fixtures/origin/reply.ts'
import { publishSampleModules } from '../../fixtures/origin/sample-modules.ts'
import { createWorkspace, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { tempDirectoryWithFiles } from '../../server/in-house/in-house-fixture.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'

const [terragrunt] = findPrograms('terragrunt')
const missing = !hasPrograms('terragrunt') || terraformAvailable() === undefined

const unit = (host: string) => `terraform {\n  source = "tfr://${host}/acme/net/aws?version=1.0.0"\n}\n`

test.skipIf(missing)(
  'Terragrunt gets a warmed tfr:// module from a sealed mirror, by its default host or by name',
  async () => {
    await using opened = new AsyncDisposableStack()
    const origin = opened.use(await startOrigin())
    await publishSampleModules(origin, opened)
    const config = { defaultOrigin: REGISTRY_HOST, admin: { listen: { port: 0 } } }
    const { path } = opened.use(await createTempDirectory())
    const file = join(path, 'mirror.tar')
    await writeFile(join(path, 'terragrunt.hcl'), unit(''))
    const outside = opened.use(await startMirror({ origin, config }))
    expect(await runAdminCommand(outside, 'warm', path, '--strict')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('not covered: nothing'),
    })
    await runAdminCommand(outside, 'export', file)
    const sealed = opened.use(await startMirror({ origin, config: { ...config, mode: 'sealed' } }))
    expect((await runAdminCommand(sealed, 'import', file)).code).toBe(0)

    const { host } = new URL(sealed.url)
    const runner = [
      'bash',
      '-euc',
      `export TG_TF_PATH="$1"; shift; exec '${terragrunt}' run --non-interactive -- "$@"`,
      'job',
    ]
    for (const [written, more] of [
      ['', { TG_TF_DEFAULT_REGISTRY_HOST: host }],
      [host, {}],
    ] as const) {
      const env = { SSL_CERT_DIR: '/nonexistent', TG_NO_COLOR: 'true', ...more }
      await using workspace = await createWorkspace({ providers: {}, cliConfig: '', caPem: sealed.caPem, env, runner })
      await writeFile(join(workspace.dir, 'terragrunt.hcl'), unit(written))
      const run = await workspace.run(['init'])
      expect(run.code, run.output).toBe(0)
    }
  },
)

test('warm --for tofu also fetches a tfr:/// module from the OpenTofu registry, if it exists there', async () => {
  const [terraform, tofu] = ['registry.terraform.io', 'registry.opentofu.org'] as const
  await using origin = await startOrigin({ hosts: [terraform, tofu] })
  const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# net\n') })))
  const publish = (host: string): void => {
    origin.page(host, '/net.zip', { status: 200, headers: {}, body })
    origin.publishModule({ module: `${host}/acme/net/aws`, version: '1.0.0', location: `https://${host}/net.zip` })
  }
  await using tempDir = await createTempDirectory()
  await writeFile(join(tempDir.path, 'terragrunt.hcl'), unit(''))
  for (const host of [terraform, tofu]) {
    publish(host)
    await using mirror = await startMirror({ origin })
    expect(await runAdminCommand(mirror, 'warm', tempDir.path, '--strict', '--for', 'tofu')).toMatchObject({ code: 0 })
    const { stdout } = await runAdminCommand(mirror, 'list', '--modules')
    expect([terraform, tofu].map((each) => stdout.includes(`${each}/acme/net/aws`))).toEqual([true, host === tofu])
  }
})

test.each([
  ['the mirror', 'mirror.example.test', undefined, 0],
  ['another port of the mirror', 'mirror.example.test:9000', undefined, 1],
  ['an in-house origin', 'mirror.example.test', 'mirror.example.test', 1],
  ['an in-house origin on another port', 'mirror.example.test', 'mirror.example.test:8443', 1],
])(
  'warm uses the default origin only where Terragrunt would: a tfr:// source at %s',
  async (_, host, inHouse, code) => {
    await using origin = await startOrigin()
    const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# net\n') })))
    origin.page(REGISTRY_HOST, '/net.zip', { status: 200, headers: {}, body })
    origin.publishModule({ module: 'acme/net/aws', version: '1.0.0', location: `https://${REGISTRY_HOST}/net.zip` })
    await using root = await createTempDirectory()
    await using releases = await createTempDirectory()
    await writeFile(join(root.path, 'terragrunt.hcl'), unit(host))
    const origins = { [REGISTRY_HOST]: {}, ...(inHouse && { [inHouse]: { filesystem: releases.path } }) }
    const config = { defaultOrigin: REGISTRY_HOST, publicUrl: 'https://mirror.example.test/', origins }
    await using mirror = await startMirror({ origin, config })
    expect(await runAdminCommand(mirror, 'warm', root.path, '--strict')).toMatchObject({ code })
  },
)

test("warm --for fetches the other registry's versions of a lock file that Terragrunt may delete, and only warns if that fails", async () => {
  const host = 'registry.terraform.io'
  await using origin = await startOrigin({ hosts: [host, 'registry.opentofu.org'] })
  for (const version of ['1.0.0', '2.0.0']) await origin.publish({ provider: `${host}/acme/a`, version })
  origin.fault({ provider: 'acme/down' }, { status: 500 })
  const lock = (type: string) => `provider "${host}/acme/${type}" {\n  version = "1.0.0"\n}\n`
  const root = await tempDirectoryWithFiles({
    'terragrunt.stack.hcl': 'stack "s" {\n  source = "./stacks/s"\n  path = "s"\n}\n',
    'stacks/s/terragrunt.stack.hcl': 'unit "app" {\n  source = "./app"\n  path = "app"\n}\n',
    'stacks/s/app/terragrunt.hcl': '',
    'stacks/s/app/main.tf': `terraform {\n  required_providers {\n    a = { source = "${host}/acme/a" }\n  }\n}\n`,
    'stacks/s/.terragrunt-stack/app/.terraform.lock.hcl': ['a', 'gone', 'down'].map(lock).join(''),
  })
  await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
  const { code, stdout, stderr } = await runAdminCommand(
    mirror,
    'warm',
    root,
    '--strict',
    '--for',
    'tofu',
    '--pin',
    'p',
  )
  expect(code, stdout + stderr).toBe(0)
  expect(stderr).not.toContain('incomplete')
  expect((await runAdminCommand(mirror, 'list', '--json')).stdout).toContain(`${host}/acme/a 1.0.0`)
  expect(stdout).toMatch(/acme\/down.*UPSTREAM_STATUS/)
})
