import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { ConfinedLocalDirectory } from '../../src/command-line/local-directory.ts'
import { classifyStackLockFiles } from '../../src/command-line/stack-lock-files.ts'
import { TempSourceDirectory } from '../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../prerequisites.ts'

const COMMITTED = 'repo/live/.terragrunt-stack/committed/.terraform.lock.hcl'
const LEFTOVER = 'repo/live/.terragrunt-stack/leftover/.terraform.lock.hcl'
const COMMIT = 'git -c user.name=a -c user.email=a@example.test commit -qm a'
const CREATE = `git init -q --template=; git add -f .; ${COMMIT}`
const USE_EXCLUDE_FILE = `mkdir .git/info; mv .gitignore .git/info/exclude; ${COMMIT} -a`

describe.runIf(hasPrograms('git')).each([
  ['the user', '0'],
  ['another user', '1'],
])('in a checkout that %s owns', (_, isForeign) => {
  let directory: TempSourceDirectory
  beforeEach(async () => {
    directory = await TempSourceDirectory.create()
  })
  afterEach(async () => {
    vi.unstubAllEnvs()
    await directory[Symbol.asyncDispose]()
  })

  async function classify(script: string, env: Record<string, string> = {}) {
    await directory.write({
      'repo/.gitignore': '/live/.terragrunt-stack\n',
      'repo/live/terragrunt.stack.hcl': '',
      'repo/docs/a.md': '',
      [COMMITTED]: '',
    })
    directory.run('sh', '-ec', `cd repo; ${script}`)
    await directory.write({ [LEFTOVER]: '' })
    const owner = {
      GIT_TEST_ASSUME_DIFFERENT_OWNER: isForeign,
      GIT_CONFIG_GLOBAL: '/dev/null',
      GIT_CONFIG_NOSYSTEM: '1',
    }
    for (const [name, value] of Object.entries({ ...owner, ...env })) vi.stubEnv(name, value)
    return await classifyStackLockFiles(
      new ConfinedLocalDirectory(directory.path),
      ['repo/live'],
      [COMMITTED, LEFTOVER],
    )
  }

  test.each([
    ['.gitignore', CREATE],
    ['.git/info/exclude', `${CREATE}; ${USE_EXCLUDE_FILE}`],
    ['a linked work tree', `${CREATE}; ${USE_EXCLUDE_FILE}; cd ..; mv repo main; git -C main worktree add -q ../repo`],
    ['a submodule', `${CREATE}; cd ..; git init -q; git submodule -q add ./repo repo; git submodule -q absorbgitdirs`],
    ['a symbolic link', `${CREATE}; ln -s ../../docs live/.terragrunt-stack/leftover`],
    ['a sparse index', `${CREATE}; git sparse-checkout set --cone --sparse-index live`],
    ['a split index', `${CREATE}; git update-index --split-index`],
    ['SHA-256', `export GIT_DEFAULT_HASH=sha256; ${CREATE}`],
  ])('only the uncommitted lock file is ignored, with %s', async (_, script) => {
    expect(await classify(script)).toMatchObject({ ignored: [LEFTOVER], gitFailure: undefined })
  })

  test('the variables of a git hook change nothing', async () => {
    const env = { GIT_DIR: join(directory.path, 'repo/.git'), GIT_INDEX_FILE: '.git/index' }
    expect((await classify(CREATE, env)).ignored).toEqual([LEFTOVER])
  })

  test('it is no failure if git ignores nothing', async () => {
    expect(await classify(`rm .gitignore; ${CREATE}`)).toMatchObject({ ignored: [], gitFailure: undefined })
  })

  test('a damaged index is reported, and all lock files count', async () => {
    const gitFailure = expect.stringContaining('index')
    expect(await classify(`${CREATE}; echo > .git/index`)).toMatchObject({ ignored: [], gitFailure })
  })

  test("no program from the repository's configuration runs", async () => {
    const { ignored } = await classify(`${CREATE}; git config core.fsmonitor "touch '$PWD/ran' #"`)
    expect(ignored).toEqual([LEFTOVER])
    expect(existsSync(join(directory.path, 'repo/ran'))).toBe(false)
  })
})
