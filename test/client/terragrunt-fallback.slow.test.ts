import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../prerequisites.ts'
import { ExecComparisonFixture } from './differential/exec-comparison.ts'
import type { TestLaptop } from './laptop.ts'

const BASE = `https://${REGISTRY_HOST}/git/acme`
const LOGIN = 'oauth2:git-token'
/** How Terragrunt gets a repository if its content store fails. Since 1.2, it clones only for a commit. */
const FALLBACKS = {
  fetch: 'git init -q --bare . && git fetch -q --depth 1 --no-tags -- "$URL" refs/heads/main',
  clone: 'git clone -q --bare -- "$URL" "$PWD"',
}

describe.runIf(hasPrograms('git'))("the fallback of Terragrunt's content store", () => {
  const opened = new AsyncDisposableStack()
  let world: ExecComparisonFixture
  let laptop: TestLaptop

  beforeAll(async () => {
    const policy = { git: { exclude: [`${REGISTRY_HOST}/git/acme/banned`] } }
    world = opened.use(await ExecComparisonFixture.open({ policy }))
    laptop = opened.use(await world.addUser())
    for (const name of ['open', 'banned']) await world.stage.publish(name)
    world.stage.origin.serveGit('acme/private', { path: (await world.stage.publish('private')).path, login: LOGIN })
    // This prefix is shorter than that of exec's own rule.
    await laptop.write({ rule: `[url "https://${LOGIN}@${REGISTRY_HOST}"]\ninsteadOf = https://${REGISTRY_HOST}\n` })
  })
  afterAll(() => opened.disposeAsync())

  describe.each(['the shims', 'a reset of the PATH'])('with %s', (setup) => {
    test.each(Object.entries(FALLBACKS))("obeys a ban and the user's rules in a %s", async (_, fallback) => {
      const script = `
        attempt() (cd "$(mktemp -d "$TMPDIR/terragrunt-cas-fallback-XXXXXX")" && URL=${BASE}/$1.git && ${fallback} && echo $1)
        https_proxy=http://127.0.0.1:1 attempt open
        attempt banned
        GIT_CONFIG_GLOBAL=$HOME/rule attempt private`
      const prefix = setup === 'the shims' ? [] : ['env', `PATH=${laptop.env.PATH}`]
      const { stdout, stderr } = await laptop.exec([...prefix, 'sh', '-c', script])
      expect(stdout, stderr).toBe('open\nprivate\n')
    })
  })
})
