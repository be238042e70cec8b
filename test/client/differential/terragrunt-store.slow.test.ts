import { globSync, readFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from '../../clients.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { commitOnNoBranch } from '../../fixtures/git-forge.ts'
import { getGitItemName } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { type TestLaptop, waitForProcessResult } from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'

const INIT = ['terragrunt', 'init']

describe.runIf(hasPrograms('terraform', 'terragrunt', 'git'))("Terragrunt's content store", () => {
  let world: ExecComparisonFixture
  let laptop: TestLaptop
  let pull: string
  let unlisted: string

  beforeAll(async () => {
    world = await ExecComparisonFixture.open()
    const repository = await world.stage.publish('net')
    repository.git('config', 'uploadpack.allowAnySHA1InWant', 'true')
    world.stage.origin.serveGit('other/net', { path: repository.path })
    pull = await commitOnNoBranch(repository, '# pull', 'refs/pull/7/head')
    unlisted = await commitOnNoBranch(repository, '# unlisted')
    laptop = await world.addUser()
    const programs = ['terragrunt', 'terraform'].map((name) => dirname(findPrograms(name)[0] ?? ''))
    const PATH = [...programs, laptop.env.PATH].join(delimiter)
    Object.assign(laptop.env, { PATH, TG_NON_INTERACTIVE: 'true', TG_EXPERIMENT: 'cas' })
  })
  afterAll(async () => {
    await laptop?.[Symbol.asyncDispose]()
    await world?.[Symbol.asyncDispose]()
  })

  /** The store is inside the unit, so that every run starts with an empty one. */
  async function createUnit(source: string) {
    const cwd = await laptop.project({ 'terragrunt.hcl': `terraform {\n  source = "${source}"\n}\n` })
    const observe = () =>
      globSync('.terragrunt-cache/*/*/main.tf', { cwd }).map((file) => readFileSync(join(cwd, file), 'utf8'))
    return { cwd, env: { XDG_CACHE_HOME: join(cwd, '.cache') }, observe }
  }

  test("gets a pull request's commit through exec, even after a PATH reset", async () => {
    const unit = await createUnit(`${getGitItemName('net')}.git?ref=${pull}`)
    const run = await world.compare(laptop, ['env', `PATH=${laptop.env.PATH}`, ...INIT], unit)
    expect(run).toMatchObject({ code: 0, observed: ['# pull'] })
    expect(run.summary).not.toContain('ypassed')
  })

  test('gets no unlisted commit under exec from a repository that bypasses the mirror', async () => {
    const unit = await createUnit(`git::https://${REGISTRY_HOST}/git/other/net.git?ref=${unlisted}`)
    expect(await world.compare(laptop, INIT, unit)).toMatchObject({ code: 1 })
  })

  test("gets a pull request's commit from a sidecar, but no commit that commitsById excludes", async () => {
    const { stage } = world
    await using sidecar = await stage.start({
      clientConfigDir: './client',
      listen: { port: await freePort(), tls: 'off' },
      git: { [REGISTRY_HOST]: { include: ['git/acme/*'], address: stage.origin.address, commitsById: 'pullRequests' } },
    })
    const runner = {
      GIT_CONFIG_NOSYSTEM: '0',
      GIT_CONFIG_SYSTEM: join(sidecar.directory, 'client/gitconfig'),
      https_proxy: `http://127.0.0.1:${await freePort()}`,
    }
    const init = async (commit: string) => {
      const { cwd, env, observe } = await createUnit(`${getGitItemName('net')}.git?ref=${commit}`)
      const run = await waitForProcessResult(laptop.start(INIT, { cwd, env: { ...env, ...runner } }))
      return { ...run, texts: observe() }
    }
    expect(await init(pull)).toMatchObject({ code: 0, texts: ['# pull'] })
    expect(await init(unlisted)).toMatchObject({ code: 1, stderr: expect.stringContaining('commitsById') })
  })
})
