import { globSync } from 'node:fs'
import { chmod, cp, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from '../clients.ts'
import { runAdminCommand } from '../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { formatRequiredProviders, LOCK_FILE, TestLaptop } from './laptop.ts'

const [tofu = ''] = findPrograms('tofu')
const WIDGET = `${REGISTRY_HOST}/acme/widget`
const BAN = { policy: { versions: { [WIDGET]: '!= 1.1.0' } } }

describe.runIf(hasPrograms('tofu'))('a locked version that OpenTofu takes from its plugin cache', () => {
  const opened = new AsyncDisposableStack()
  const files = { 'main.tf': formatRequiredProviders({ widget: '>= 1.0.0' }), [LOCK_FILE]: '' }
  let origin: TestOrigin
  let laptop: TestLaptop
  let open: TestMirror
  let banning: TestMirror

  const start = async (config = {}) => opened.use(await startMirror({ origin, config }))

  async function startSidecar({ url, caPem }: TestMirror) {
    const caFile = join(await laptop.project({ 'ca.pem': caPem }), 'ca.pem')
    return await start({ parent: { url, caFile }, origins: { [REGISTRY_HOST]: {} } })
  }

  async function init(mirror: TestMirror, command = 'tofu init', changes = {}) {
    await laptop.useMirror(mirror)
    const cwd = await laptop.project({ ...files, ...changes })
    const run = await laptop.exec(command.split(' '), { cwd })
    return { ...run, installed: globSync(`.terraform/providers/${WIDGET}/*/${CURRENT_PLATFORM}`, { cwd }).length }
  }

  beforeAll(async () => {
    origin = opened.use(await startOrigin())
    laptop = opened.use(await TestLaptop.create())
    for (const version of ['1.0.0', '1.1.0'])
      await origin.publish({ provider: 'acme/widget', version, platforms: [CURRENT_PLATFORM] })
    open = await start()
    banning = await start(BAN)
    await laptop.write({
      '.tofurc': 'plugin_cache_dir = "$HOME/plugins"\n',
      'plugins/.keep': '',
      'own.tfrc': `plugin_cache_dir = "$HOME/plugins"\nprovider_installation {\n  filesystem_mirror { path = "${laptop.home}/copy" }\n}\n`,
      // Like OpenTofu 1.12 with this cache, it sends no request, and accepts -concise.
      'bin/tofu': [
        '#!/bin/sh',
        '[ "$2" = -upgrade ] || export TF_CLI_CONFIG_FILE="$HOME/own.tfrc"',
        '[ "$2" != -concise ] || set -- init',
        `exec '${tofu}' "$@"\n`,
      ].join('\n'),
    })
    const cwd = await laptop.project(files)
    await laptop.useMirror(open)
    await laptop.exec([tofu, 'init'], { cwd })
    files[LOCK_FILE] = await readFile(join(cwd, LOCK_FILE), 'utf8')
    await cp(join(laptop.home, 'plugins'), join(laptop.home, 'copy'), { recursive: true })
    await chmod(join(laptop.home, 'bin/tofu'), 0o755)
    laptop.env.PATH = `${laptop.home}/bin:${laptop.env.PATH}`
  })
  afterAll(() => opened.disposeAsync())

  test('is no bypass if the mirror allows it', async () => {
    const summary = expect.not.stringMatching(/bypassed/i)
    expect(await init(open, 'env tofu init')).toMatchObject({ code: 0, installed: 1, summary })
  })

  test('fails init and is not left installed if the mirror or its parent bans it', async () => {
    const stderr = expect.stringContaining(`${WIDGET} 1.1.0 is banned by the policy of this mirror`)
    expect(await init(banning)).toMatchObject({ code: 1, installed: 0, stderr })
    expect(await init(await startSidecar(banning), 'env tofu init')).toMatchObject({ code: 1, installed: 0, stderr })
    expect(globSync(`plugins/${WIDGET}/1.1.0/*/terraform-provider-*`, { cwd: laptop.home })).toHaveLength(1)
  })

  test('fails init with an option that exec does not know', async () => {
    expect(await init(banning, 'tofu init -concise')).toMatchObject({ code: 1, installed: 0 })
  })

  test("passes a ban if init replaces it, drops it, or has it in the user's own mirror", async () => {
    expect(await init(banning, 'tofu init -upgrade')).toMatchObject({ code: 0 })
    expect(await init(banning, 'tofu init', { 'main.tf': '' })).toMatchObject({ code: 0 })
    expect(await init(banning, 'env TF_CLI_CONFIG_FILE=../home/own.tfrc tofu init')).toMatchObject({ code: 0 })
    expect(await init(banning, `tofu init -plugin-dir ${laptop.home}/copy`)).toMatchObject({ code: 0 })
  })

  test('installs if a sealed mirror lacks it, and stays off the wanted list', async () => {
    const sealed = await start({ mode: 'sealed' })
    expect(await init(await startSidecar(sealed), 'env tofu init')).toMatchObject({ code: 0, installed: 1 })
    expect(sealed.logText).toContain('NOT_CACHED')
    expect(await runAdminCommand(sealed, 'wanted')).toMatchObject({
      code: 0,
      stdout: expect.not.stringContaining(WIDGET),
    })
  })

  test.each([{ status: 503 }, { hang: true }] as const)('installs during the outage %j', async (fault) => {
    await using down = await startOrigin()
    down.fault({ provider: 'acme/widget' }, fault)
    await using mirror = await startMirror({ origin: down, config: { upstream: { retries: 0 } } })
    const summary = expect.not.stringContaining('Rejected')
    expect(await init(mirror, 'env tofu init')).toMatchObject({ code: 0, installed: 1, summary })
  })
})
