import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { chmod, readFile, rename, symlink } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import fc from 'fast-check'
import { coerce, gte } from 'semver'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findClients, findPrograms } from '../../clients.ts'
import { freePort } from '../../fixtures/free-port.ts'
import type { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { formatLfsPointer } from '../../fixtures/origin/git-host.ts'
import { hasPrograms, runsAsRoot } from '../../prerequisites.ts'
import { repetitions } from '../../repetitions.ts'
import {
  getClientCommandName,
  type LaptopRunOptions,
  type LaptopRunResult,
  type TestLaptop,
  waitForProcessResult,
} from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'

const [client] = findClients()
const [terragrunt = ''] = findPrograms('terragrunt')
const LOGIN = 'oauth2:git-token'
const BASE = `https://${REGISTRY_HOST}/git/acme`
const POLICY = { git: { exclude: [`${REGISTRY_HOST}/git/acme/banned`] } }
const ARCHIVE = 'the real archive\n'

type Setting = readonly [key: string, value: string]
/** The ways in which people give git its credentials. */
const CREDENTIALS: Readonly<Record<string, readonly Setting[]>> = {
  'a rule without a slash': [[`url.https://${LOGIN}@${REGISTRY_HOST}.insteadOf`, `https://${REGISTRY_HOST}`]],
  'a rule for the owner': [[`url.https://${LOGIN}@${REGISTRY_HOST}/git/acme/.insteadOf`, `${BASE}/`]],
  'a rule to ssh': [
    [`url.git@${REGISTRY_HOST}:.insteadOf`, `https://${REGISTRY_HOST}/`],
    ['core.sshCommand', '~/ssh'],
  ],
  'a header': [[`http.https://${REGISTRY_HOST}/.extraHeader`, `Authorization: Basic ${btoa(LOGIN)}`]],
  'a helper': [['credential.helper', '!echo username=oauth2; echo password=git-token; :']],
}
/** Shell commands that put the settings where git finds them. */
const SETTING_LOCATIONS: Readonly<Record<string, (settings: readonly Setting[]) => string>> = {
  'a file': (settings) =>
    `export GIT_CONFIG_GLOBAL=$PWD/config; ${settings.map(([key, value]) => `git config --global '${key}' '${value}'`).join('; ')}`,
  variables: (settings) =>
    `export GIT_CONFIG_COUNT=${settings.length} ${settings.map(([key, value], n) => `GIT_CONFIG_KEY_${n}='${key}' GIT_CONFIG_VALUE_${n}='${value}'`).join(' ')}`,
}

describe.runIf(hasPrograms('terraform', 'git'))('git under exec', () => {
  const name = client ? getClientCommandName(client) : ''
  let world: ExecComparisonFixture
  let laptop: TestLaptop
  let live: TestGitRepository
  let varied: TestGitRepository
  let large: TestGitRepository

  beforeAll(async () => {
    world = await ExecComparisonFixture.open({ policy: POLICY, archives: { keepLfsPointers: ['*/acme/large/aws'] } })
    laptop = await world.addUser(client)
    const { stage } = world
    const paths: string[] = []
    const publish = async (
      name: string,
      { submodule, login }: { submodule?: TestGitRepository & { url: string }; login?: string } = {},
    ) => {
      const repository = await stage.publish(name, { 'main.tf': `# ${name}` })
      if (submodule !== undefined) {
        repository.git('-c', 'protocol.file.allow=always', 'submodule', 'add', '--quiet', submodule.path, 'inner')
        repository.git('config', '--file', '.gitmodules', 'submodule.inner.url', submodule.url)
        await repository.commit({})
      }
      stage.origin.serveGit(`acme/${name}`, { path: repository.path, ...(login && { login }) })
      paths.push(`*/${name}.git*) path=${repository.path} ;;`)
      return Object.assign(repository, { url: `../${name}.git` })
    }
    await publish('banned')
    const open = await publish('open')
    await publish('outer', { submodule: await publish('middle', { submodule: open }) })
    const mixed = await publish('mixed', { submodule: await publish('private', { login: LOGIN }) })
    await publish('deep', { submodule: mixed })
    varied = await publish('forms')
    live = await publish('live')
    live.git('config', 'http.receivepack', 'true')

    const publishWithLfs = async (name: string, file: string) => {
      const attributes = `${file} filter=lfs -text\n`
      const repository = await stage.publish(name, {
        'main.tf': '',
        '.gitattributes': attributes,
        [file]: formatLfsPointer(ARCHIVE),
      })
      stage.origin.serveGit(`acme/${name}`, { path: repository.path, lfsObject: ARCHIVE })
      return repository
    }
    large = await publishWithLfs('large', 'diagram.png')
    await publishWithLfs('function', 'code.zip')

    // Stands in for ssh and its server.
    await laptop.write({
      ssh: `#!/bin/sh\nfor last; do :; done\ncase $last in ${paths.join(' ')} *) exit 0 ;; esac\nexec \${last%% *} $path\n`,
    })
    await chmod(join(laptop.home, 'ssh'), 0o755)
  })
  afterAll(async () => {
    await laptop?.[Symbol.asyncDispose]()
    await world?.[Symbol.asyncDispose]()
  })

  function callModules(...names: string[]): Promise<string> {
    const calls = names.map((each) => [each, { source: `git::${BASE}/${each}.git` }])
    return laptop.project({ 'main.tf': formatModuleCalls(Object.fromEntries(calls)) })
  }

  /** Compares the files of all modules, and the settings of their repositories. */
  function compareModules(cwd: string, script: string) {
    const observe = async ({ stdout }: LaptopRunResult) => {
      // Of two calls of one module, either can have `.git`, so the settings come last.
      const files = ['*.{tf,png}', '.git/config'].flatMap((name) =>
        globSync(`.terraform/modules/**/${name}`, { cwd }).sort(),
      )
      return [stdout.split('\n').sort(), ...(await Promise.all(files.map((file) => readFile(join(cwd, file), 'utf8'))))]
    }
    return world.compare(laptop, ['sh', '-ec', `${script}; ${name} get -no-color`], { cwd, observe })
  }

  const locations = fc.sample(fc.constantFrom(...Object.keys(SETTING_LOCATIONS)), { numRuns: 5 })
  const ways = [
    'a rule without a slash',
    'a rule for the owner',
    'a rule to ssh',
    ...repetitions('a header', 'a helper'),
  ]
  test.each(ways.map((way, index) => [way, locations[index] ?? '']))(
    'clones a private module and submodule with %s in %s, and a public one through the mirror',
    async (way, location) => {
      const script = SETTING_LOCATIONS[location]?.(CREDENTIALS[way] ?? []) ?? ''
      const { code, observed, summary } = await compareModules(await callModules('private', 'mixed'), script)
      expect({ code, private: observed.filter((text) => text === '# private').length }).toEqual({ code: 0, private: 2 })
      expect(summary).toMatch(
        /^(1 cache hit, 0 downloads|0 cache hits, 1 download) .* Bypassed the mirror: [^ ]*\/private \(the mirror cannot fetch it\)$/,
      )
    },
  )

  test("follows the user's insteadOf rule to a fork, and reports the bypass", async () => {
    const script = SETTING_LOCATIONS.variables?.([[`url.${live.path}.insteadOf`, `${BASE}/open.git`]]) ?? ''
    const { observed, summary } = await compareModules(await callModules('open'), script)
    expect(observed).toContain('# live')
    expect(summary).toContain(`Bypassed the mirror: ${REGISTRY_HOST}/git/acme/open`)
  })

  test('follows an insteadOf rule in a conditional include', async () => {
    const include = SETTING_LOCATIONS['a file']?.([['includeIf.gitdir:.terraform/.path', 'work']])
    const script = `${include}; git config --file work url.${BASE}/live.insteadOf ${BASE}/open`
    expect((await compareModules(await callModules('open'), script)).observed).toContain('# live')
  })

  test('clones a nested private submodule through the proxy', async () => {
    const script = SETTING_LOCATIONS.variables?.(CREDENTIALS['a helper'] ?? []) ?? ''
    expect((await compareModules(await callModules('deep'), script)).observed).toContain('# private')
  })

  test("clones directly from the host if the mirror cannot serve the repository's name", async () => {
    world.stage.origin.serveGit('acme/.github', { path: live.path })
    const run = await laptop.exec(['git', 'clone', `${BASE}/.github.git`], { cwd: await callModules() })
    expect(run).toMatchObject({ code: 0, summary: expect.stringContaining('acme/.github.git (a mirror cannot serve') })
  })

  test('sees a tag that was just pushed', async () => {
    const list = () => laptop.exec(['git', 'ls-remote', `${BASE}/live.git`])
    await list()
    live.git('tag', 'new')
    expect((await list()).stdout).toContain('refs/tags/new')
  })

  test('lists refs other than branches and tags', async () => {
    for (const ref of ['refs/pull/1/head', 'refs/notes/commits']) live.git('update-ref', ref, 'HEAD')
    const script = `for refs in pull/1/head 'refs/notes/*'; do git ls-remote ${BASE}/live.git $refs; done`
    const cwd = await laptop.project({ 'README.md': '' })
    const run = await world.compare(laptop, ['sh', '-ec', script], { cwd, observe: ({ stdout }) => stdout })
    expect(run.stdout.match(/refs\/(?:pull|notes)/g)).toHaveLength(2)
    expect((await laptop.exec(['git', 'ls-remote', `${BASE}/live.git`])).stderr).toContain('only branches and tags')
  })

  test("fetches a module's pull request refs with a wildcard refspec", async () => {
    live.git('update-ref', 'refs/pull/3/head', 'HEAD')
    const git = 'git -C .terraform/modules/live'
    const script = `${name} get >&2; ${git} fetch -q origin '+refs/pull/*:refs/pr/*'; ${git} for-each-ref refs/pr`
    const options = { cwd: await callModules('live'), observe: ({ stdout }: LaptopRunResult) => stdout }
    expect((await world.compare(laptop, ['sh', '-ec', script], options)).stdout).toContain('refs/pr/3/head')
  })

  test('bypasses the mirror if GIT_ALLOW_PROTOCOL excludes http', async () => {
    const { code, summary } = await compareModules(await callModules('open'), 'export GIT_ALLOW_PROTOCOL=https:ssh')
    expect({ code, summary }).toEqual({ code: 0, summary: expect.stringContaining('Bypassed the mirror') })
  })

  test('gets nested submodules through the mirror', async () => {
    const { observed, directConnections } = await compareModules(await callModules('outer'), ':')
    expect({ observed, directConnections }).toEqual({
      observed: expect.arrayContaining(['# open']),
      directConnections: 0,
    })
  })

  test.runIf(hasPrograms('git-lfs'))('gets LFS files from the host', async () => {
    const script = 'export GIT_CONFIG_GLOBAL=$PWD/config; git lfs install --skip-repo'
    const { observed, summary } = await compareModules(await callModules('large'), script)
    expect(observed).toContain(ARCHIVE)
    expect(summary).toMatch(/^0 cache hits, 1 download [^.]*$/)
  })

  /** Two calls of a registry module that the origin has in this repository. */
  function callRegistryModule(repository: string): Promise<string> {
    const location = `git::${BASE}/${repository}.git?ref=v1.0.0`
    world.stage.origin.publishModule({ module: `acme/${repository}/aws`, version: '1.0.0', location })
    const call = { source: `${REGISTRY_HOST}/acme/${repository}/aws`, version: '1.0.0' }
    return laptop.project({ 'main.tf': formatModuleCalls({ first: call, second: call }) })
  }

  test.runIf(hasPrograms('git-lfs'))('needs no origin for the LFS files of a registry module', async () => {
    const script = `export GIT_CONFIG_GLOBAL=$PWD/config; git lfs install --skip-repo; ${name} get >&2`
    const command = ['sh', '-ec', `${script}; cat .terraform/modules/first/code.zip`]
    const { stdout, stderr } = await laptop.exec(command, { cwd: await callRegistryModule('function') })
    expect(stdout).toContain(ARCHIVE)
    expect(stderr).not.toMatch(/Bypassed|pointers/)
  })

  test.runIf(hasPrograms('git-lfs'))(
    'gets the LFS files of a registry module whose pointers the mirror keeps, or warns that it cannot',
    async () => {
      const script = 'export GIT_CONFIG_GLOBAL=$PWD/config; git lfs install --skip-repo'
      const cwd = await callRegistryModule('large')
      const observe = () =>
        Promise.all(
          globSync('**/diagram.png', { cwd: join(cwd, '.terraform') }).map((file) =>
            readFile(join(cwd, '.terraform', file), 'utf8'),
          ),
        )
      const { observed, summary } = await world.compare(laptop, ['sh', '-ec', `${script}; ${name} get`], {
        cwd,
        observe,
      })
      expect(observed.filter((each) => each === ARCHIVE)).toHaveLength(2)
      expect(summary).toContain(`Bypassed the mirror: ${REGISTRY_HOST}/acme/large/aws (for its Git LFS files)`)

      const copy = `${script}; mkdir copy; ${name} -chdir=copy init -from-module=${REGISTRY_HOST}/acme/large/aws >&2; cat copy/diagram.png`
      expect((await laptop.exec(['sh', '-ec', copy], { cwd })).stdout).toContain(ARCHIVE)

      await large.commit({ 'main.tf': '# not reviewed' })
      large.git('tag', '--force', 'v1.0.0')
      const moved = `${script}; ${name} get >&2; cd .terraform/modules/first; cat diagram.png main.tf`
      const { stdout } = await laptop.exec(['sh', '-ec', moved], { cwd: await callRegistryModule('large') })
      expect([stdout.includes(ARCHIVE), stdout.includes('not reviewed')]).toEqual([true, false])

      const offline = async (script: string) => {
        const options = { cwd: await callRegistryModule('large'), env: { https_proxy: 'http://127.0.0.1:1' } }
        const { code, stderr } = await laptop.exec(['sh', '-ec', `${script}; ${name} get`], options)
        return { code, warns: stderr.includes('has only pointers') }
      }
      expect(await offline(script)).toEqual({ code: 0, warns: true })
      expect(await offline(`${script}; export GIT_LFS_SKIP_SMUDGE=1`)).toEqual({ code: 0, warns: false })
    },
  )

  test("clones a registry module with the user's credentials if the mirror has none", async () => {
    const script = SETTING_LOCATIONS.variables?.(CREDENTIALS['a helper'] ?? []) ?? ''
    const { code, summary } = await compareModules(await callRegistryModule('private'), script)
    expect({ code, summary }).toEqual({
      code: 0,
      summary: expect.stringContaining(`mirror: ${REGISTRY_HOST}/acme/private/aws`),
    })
  })

  test('does not fetch a repository that the policy denies', async () => {
    expect((await laptop.exec([name, 'get'], { cwd: await callModules('banned') })).code).toBe(1)
  })

  test.runIf(hasPrograms('terragrunt')).each(['PATH', 'OWN_PATH'])(
    "updates a Terragrunt unit's source through the mirror, with the programs in %s",
    async (path) => {
      const cwd = await laptop.project({
        'terragrunt.hcl': `terraform {\n  source = "git::${BASE}/outer.git?ref=\${get_env("REF")}"\n}\n`,
      })
      const script = `PATH=$${path}; REF=v1.0.0 "$0" init && REF=main "$0" init && cat .terragrunt-cache/*/*/inner/inner/main.tf`
      const env = { https_proxy: 'http://127.0.0.1:1', OWN_PATH: laptop.env.PATH }
      expect((await laptop.exec(['sh', '-c', script, terragrunt], { cwd, env })).stdout).toMatch(/# open$/)
    },
  )

  describe.runIf(hasPrograms('terragrunt'))("Terragrunt's content store", () => {
    const unit = (source: string) => `terraform {\n  source = "${source}"\n}\n`
    const INIT = [terragrunt, 'run', '--all', '--non-interactive', '--experiment=cas', 'init']
    const resetPath = () => ['env', `PATH=${laptop.env.PATH}`]
    const readSources = (cwd: string) =>
      Promise.all(
        globSync('*/.terragrunt-cache/*/*/main.tf', { cwd })
          .sort()
          .map((file) => readFile(join(cwd, file), 'utf8')),
      )
    /** The store is empty, and behind a symbolic link. */
    async function createEnv(gitconfig: string) {
      const cache = await laptop.project({ gitconfig, 'volume/.keep': '' })
      await symlink('volume', join(cache, 'terragrunt'))
      return { XDG_CACHE_HOME: cache, GIT_CONFIG_GLOBAL: join(cache, 'gitconfig'), TG_TF_PATH: client?.program }
    }

    /** Terragrunt does since 1.1.5. The build of 1.0 that CI installs reports no version number. */
    function fetchesCommitsById(): boolean {
      const version = coerce(execFileSync(terragrunt, ['--version'], { encoding: 'utf8' }))
      return version !== null && gte(version, '1.1.5')
    }

    const forms: Record<string, string> = {}
    beforeAll(async () => {
      const sources = [
        `git::${BASE}/forms.git?ref=TAG`,
        `git::${BASE}/forms.git//sub?ref=BRANCH`,
        `git::${BASE}/forms.git?ref=COMMIT`,
        `git::ssh://git@${REGISTRY_HOST}/git/acme/forms.git?ref=SHORT`,
        `git@${REGISTRY_HOST}:git/acme/forms.git?ref=TAG`,
        `git::${BASE}/forms.git`,
      ]
      // The store fetches each commit only once.
      for (const [n, source] of sources.entries()) {
        const COMMIT = await varied.commit({ 'main.tf': `# ${n}`, 'sub/main.tf': '' }, { tag: `t${n}` })
        varied.git('branch', `b${n}`)
        const refs: Record<string, string> = { TAG: `t${n}`, BRANCH: `b${n}`, COMMIT, SHORT: COMMIT.slice(0, 8) }
        forms[`${n}/terragrunt.hcl`] = unit(source.replace(/[A-Z]+$/, (kind) => refs[kind] ?? ''))
      }
    })

    test.each(['exec', 'exec after a reset of the PATH', 'a sidecar'])(
      'fetches every form of git source through %s',
      async (setup) => {
        // The host lists its refs, but no repository can fetch from it.
        const env = await createEnv('[core]\nsshCommand = ~/ssh\n[includeIf "gitdir:**"]\npath = ~/no-host\n')
        await laptop.write({ 'no-host': `[core]\nsshCommand = false\n[http "${BASE}"]\nproxy = 127.0.0.1:1\n` })
        const cwd = await laptop.project(forms)
        const { code, stderr } = await init(setup, { cwd, env })
        expect(code, stderr).toBe(0)
        // Without the git shim, a commit comes from a temporary clone, unless Terragrunt fetches it by its full id.
        const clones = fetchesCommitsById() ? 1 : 2
        const fallbacks = setup === 'exec' ? [] : Array(clones).fill('falling back to temporary clone')
        expect(stderr.match(/falling back(?: to temporary clone)?/gi) ?? []).toEqual(fallbacks)
        expect(await readSources(cwd)).toEqual(Object.keys(forms).map((_, n) => `# ${n}`))
        expect(globSync('volume/cas/store/git/*/repo', { cwd: env.XDG_CACHE_HOME })).not.toEqual([])
        expect(globSync('terramirror-*', { cwd: laptop.tmp })).toEqual([])
      },
    )

    test.each(['exec after a reset of the PATH', 'exec without scripts', 'a sidecar'])(
      'keeps commits, but no branch or tag that Terragrunt 1.1 would never update, with %s',
      async (setup) => {
        // What Terragrunt 1.1 does if the host is unreachable.
        const script = `
          store=store/git/0123456789abcdef/repo clone=$PWD/terragrunt-cas-fallback-1
          git init -q --bare $store
          git -C $store fetch -- ${BASE}/forms.git '+refs/*:refs/*' || git clone -q --bare -- ${BASE}/forms.git "$clone"
          git -C "$clone" rev-parse b0 t0 refs/heads/b0
          git -C $store cat-file -t ${varied.git('rev-parse', 'b0')}
          git -C $store for-each-ref`
        const env = { ...(await createEnv('[core]\nhooksPath = ~/hooks\n')), https_proxy: 'http://127.0.0.1:1' }
        const cwd = await laptop.project({ '.keep': '' })
        expect(await init(setup, { cwd, env }, ['sh', '-ec', script])).toMatchObject({
          stdout: `${varied.git('rev-parse', 'b0', 't0', 'refs/heads/b0')}\ncommit\n`,
          stderr: expect.stringContaining('Terramirror keeps refs out of this store'),
        })
      },
    )

    test('fetches a source with depth without contacting its host', async () => {
      const cwd = await laptop.project({ 'a/terragrunt.hcl': unit(`git::${BASE}/open.git?ref=main&depth=1`) })
      const env = await createEnv('')
      const run = await world.compare(laptop, INIT, { cwd, env, observe: () => readSources(cwd) })
      expect(run).toMatchObject({ code: 0, observed: ['# open'], directConnections: 0 })
      expect(run.summary).not.toMatch(/Bypassed|Rejected/)
    })

    test('beside a sidecar, fetches what only a pull request has from a host that is not mirrored', async () => {
      const other = await world.stage.publish('unmirrored')
      const units: Record<string, string> = {}
      for (const n of [1, 2]) {
        const commit = await other.commit({ 'main.tf': `# pull ${n}` })
        other.git('update-ref', `refs/pull/${n}/head`, commit)
        other.git('reset', '--quiet', '--hard', 'HEAD~')
        units[`${n}/terragrunt.hcl`] = unit(`git::file://${other.path}?ref=${n === 1 ? commit : 'refs/pull/2/head'}`)
      }
      const cwd = await laptop.project(units)
      expect(await init('a sidecar', { cwd, env: await createEnv('') })).toMatchObject({ code: 0 })
      expect(await readSources(cwd)).toEqual(['# pull 1', '# pull 2'])
    })

    test.each(['exec after a reset of the PATH', 'a sidecar'])(
      'cannot fetch a denied repository with %s',
      async (setup) => {
        const cwd = await laptop.project({ 'a/terragrunt.hcl': unit(`git::${BASE}/banned.git?ref=main`) })
        const stderr = expect.stringContaining('falling back to temporary clone')
        expect(await init(setup, { cwd, env: await createEnv('') })).toMatchObject({ code: 1, stderr })
      },
    )

    test.each([`https://${LOGIN}@${REGISTRY_HOST}/`, `git@${REGISTRY_HOST}:`])(
      "fetches a private source by the user's rule for %s after a reset of the PATH",
      async (url) => {
        const cwd = await laptop.project({ 'a/terragrunt.hcl': unit(`git::${BASE}/private.git?ref=main`) })
        const env = await createEnv(
          `[core]\nsshCommand = ~/ssh\n[url "${url}"]\ninsteadOf = https://${REGISTRY_HOST}/\n`,
        )
        expect((await laptop.exec([...resetPath(), ...INIT], { cwd, env })).stderr).not.toMatch(/falling back/i)
        expect(await readSources(cwd)).toEqual(['# private'])
      },
    )

    async function init(setup: string, options: LaptopRunOptions, command = INIT): Promise<LaptopRunResult> {
      if (setup === 'exec') return await laptop.exec(command, options)
      if (setup === 'exec after a reset of the PATH') return await laptop.exec([...resetPath(), ...command], options)
      if (setup === 'exec without scripts') {
        const TMPDIR = join(await laptop.project({ 'a:b/.keep': '' }), 'a:b')
        return await laptop.exec(command, { ...options, env: { ...options.env, TMPDIR } })
      }
      const clientConfigDir = world.stage.newPath()
      const listen = { port: await freePort(), tls: 'off' }
      await using _sidecar = await world.stage.start({ clientConfigDir, listen, policy: POLICY })
      // A job may mount the volume at another path.
      const mounted = world.stage.newPath()
      await rename(clientConfigDir, mounted)
      const env = { ...options.env, GIT_CONFIG_NOSYSTEM: '0', GIT_CONFIG_SYSTEM: join(mounted, 'gitconfig') }
      return await waitForProcessResult(laptop.start(command, { ...options, env }))
    }
  })

  test('serves modules to a program that git starts, and that resets the PATH', async () => {
    const env = {
      OWN_PATH: laptop.env.PATH,
      https_proxy: 'http://127.0.0.1:1',
      TF_DATA_DIR: '.terraform-dev',
    }
    const command = ['git', '-c', `alias.modules=!PATH=$OWN_PATH ${name} get`, 'modules']
    expect(await laptop.exec(command, { cwd: await callModules('open'), env })).toMatchObject({ code: 0 })
  })

  describe('git in a script that has reset the PATH', () => {
    /** Compares the output of a script, in which `get` downloads the modules and prints their files. */
    function compareScript(cwd: string, script: string) {
      const { PATH = '' } = laptop.env
      const get = `get() { ${name} get >&2; find .terraform -name '*.tf' -o -name '*.png' | sort | xargs cat; }`
      const options = { cwd, observe: ({ stdout }: LaptopRunResult) => stdout }
      return world.compare(laptop, ['sh', '-ec', `PATH=$0; ${get}; ${script}`, PATH], options)
    }

    test('gets modules and submodules through the mirror, whatever proxy and git settings the script exports', async () => {
      const cwd = await laptop.project({
        'main.tf': formatModuleCalls({ outer: { source: `git::${BASE}/outer.git?ref=main` } }),
      })
      // Newer clients leave a module with a `ref` on no branch, so the pull has to name one.
      const script = `export NO_PROXY=.corp.example http_proxy=http://127.0.0.1:1; ${SETTING_LOCATIONS.variables?.([['safe.directory', '*']])}
        get; git -C .terraform/modules/outer pull -q origin main`
      expect(await compareScript(cwd, script)).toMatchObject({
        code: 0,
        observed: '# open# middle# outer',
        directConnections: 0,
      })
    })

    test.each([...repetitions('a rule without a slash'), 'a rule to ssh', 'a header'])(
      'clones a private submodule with %s',
      async (way) => {
        const settings = CREDENTIALS[way] ?? []
        const run = await compareScript(await callModules('mixed'), `${SETTING_LOCATIONS['a file']?.(settings)}; get`)
        expect(run).toMatchObject({ code: 0, observed: '# private# mixed' })
      },
    )

    test.each([...repetitions('GIT_SSH=~/ssh'), `GIT_SSH_COMMAND="~/ssh -i 'my key'"`])(
      'uses %s for a private repository that the mirror cannot fetch',
      async (variable) => {
        const source = (each: string) => ({ source: `git::ssh://git@${REGISTRY_HOST}/git/acme/${each}.git` })
        const cwd = await laptop.project({
          'main.tf': formatModuleCalls({ open: source('open'), private: source('private') }),
        })
        const run = await compareScript(cwd, `export ${variable}; get`)
        expect(run).toMatchObject({
          code: 0,
          observed: '# open# private',
          summary: expect.stringMatching(/1 (cache hit|download)/),
        })
      },
    )

    test("follows the user's insteadOf rule to a local directory", async () => {
      const rule = SETTING_LOCATIONS.variables?.([[`url.${live.path}.insteadOf`, `${BASE}/open.git`]])
      expect((await compareScript(await callModules('open'), `${rule}; get`)).observed).toBe('# live')
    })

    test.each([`${BASE}/live.git`, `git@${REGISTRY_HOST}:git/acme/live.git`])(
      'pushes and fetches pull request refs directly at the host: %s',
      async (url) => {
        const script = `git clone -q -c core.sshCommand=~/ssh ${url} .terraform/modules/own; cd .terraform/modules/own
        git push -q origin HEAD:refs/pull/2/head; git fetch -q origin pull/2/head; git push -q origin :refs/pull/2/head
        git remote get-url origin`
        expect(await compareScript(await callModules(), script)).toMatchObject({ code: 0, observed: `${url}\n` })
      },
    )

    test('still clones a module if GIT_ALLOW_PROTOCOL excludes http', async () => {
      const run = await compareScript(await callModules('open'), 'export GIT_ALLOW_PROTOCOL=https:ssh; get')
      expect(run).toMatchObject({ code: 0, observed: '# open' })
    })

    test.runIf(hasPrograms('git-lfs'))('gets LFS files from the host', async () => {
      const script = 'export GIT_CONFIG_GLOBAL=$PWD/config; git lfs install --skip-repo; get'
      expect((await compareScript(await callModules('large'), script)).observed).toContain(ARCHIVE)
    })

    test('starts ssh with the arguments that git would use, and fails when ssh does', async () => {
      const cwd = await laptop.project({ ssh: `#!/bin/sh\n[ "$1" = -G ] && exit\nprintf '%s|' "$@" >>log\nexit 255\n` })
      const script = `chmod +x ssh; cp ssh wrapper; cp ssh plink
        for program in ssh wrapper plink; do for url in "me@elsewhere.test:it's 5%" ssh://elsewhere.test:2222/~me/a%20b ssh://-x/a; do
          GIT_SSH=$PWD/$program git clone -- "$url" .terraform/modules/a || echo $?
        done; done
        GIT_SSH=$PWD/ssh git clone -4 --upload-pack '"my pack" --strict' elsewhere.test:a .terraform/modules/a || cat log`
      expect((await compareScript(cwd, script)).observed).toContain("-p|2222|elsewhere.test|git-upload-pack '~me/a b'")
    })

    test('clones from git:// and pushes to it', async () => {
      const daemon = ['daemon', '--inetd', '--export-all', '--enable=receive-pack']
      await using server = createServer({ pauseOnConnect: true }, (socket) => {
        spawn('git', daemon, { stdio: [socket, socket, 'ignore'] }).on('exit', () => socket.destroy())
      }).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const script = `git clone -q git://127.0.0.1:${(server.address() as AddressInfo).port}${live.path} .terraform/modules/a
        cd .terraform/modules/a; git push -q origin HEAD:refs/a/b; git ls-remote origin a/b; git push -q origin :refs/a/b`
      const run = await compareScript(await callModules(), script)
      expect(run).toMatchObject({ code: 0, observed: expect.stringContaining('refs/a/b') })
    })

    test('clones local repositories and bundles, except where git forbids that for submodules', async () => {
      const script = `git -C ${live.path} bundle create -q "$PWD/bundle" --all
        for url in ${live.path} file://${live.path} bundle; do
          GIT_PROTOCOL_FROM_USER=0 git clone $url .terraform/modules/a || echo forbidden
          rm -rf .terraform; git clone $url .terraform/modules/a; cat .terraform/modules/a/main.tf; rm -rf .terraform
        done`
      const run = await compareScript(await callModules(), script)
      expect(run).toMatchObject({ code: 0, observed: expect.stringContaining('forbidden\n# live') })
    })

    test("ignores a hook's own repository, and does not loop on a remote without a URL", async () => {
      const script = `for each in .terraform/modules/a/own .terragrunt-cache/a/b/own; do git init -q $each; git -C $each remote; done
        git init -q .terraform/modules/b; timeout 20 git -C .terraform/modules/b remote-ssh origin origin || echo $?`
      const run = await laptop.exec(['env', `PATH=${laptop.env.PATH}`, 'sh', '-c', script], {
        cwd: await callModules(),
      })
      expect(run).toMatchObject({ stdout: '128\n', stderr: expect.stringContaining('has no remote') })
    })

    test.runIf(runsAsRoot())('lets the git of another user work in a module, and in a content store', async () => {
      const script = `cd "$(mktemp -d)"; HOME=$PWD; git init -q .terraform/modules/a; git -C .terraform/modules/a status
        git init -q --bare store/git/0123456789abcdef/repo; git -C store/git/0123456789abcdef/repo for-each-ref`
      const command = ['setpriv', '--reuid=65534', 'sh', '-ec', script]
      expect(await laptop.exec(command, { env: { TMPDIR: tmpdir() } })).toMatchObject({ code: 0 })
    })

    test('does not fetch a repository that the policy denies', async () => {
      const { PATH = '' } = laptop.env
      const run = await laptop.exec(['env', `PATH=${PATH}`, name, 'get'], {
        cwd: await callModules('banned'),
      })
      expect(run).toMatchObject({ code: 1, summary: expect.stringContaining('Rejected') })
    })
  })

  test('does not fetch from a host whose repositories are all banned', async () => {
    await using mirror = await world.stage.start({ policy: { git: { exclude: [`${REGISTRY_HOST}/**`] } } })
    await using user = await world.addUser(client)
    await user.useMirror(mirror)
    const run = await user.exec([name, 'get'], { cwd: await callModules('open') })
    expect(run).toMatchObject({ code: 1, summary: expect.stringContaining('Rejected') })
  })

  test('fetches and pulls a module with git -C on a runner that reaches only the mirror', async () => {
    const git = 'GIT_ALLOW_PROTOCOL=http:https git -c a.b=c -C .terraform/modules/open'
    const script = `${name} get; ${git} fetch origin '+refs/*:refs/all/*'; ${git} pull origin main`
    const options = { cwd: await callModules('open'), env: { https_proxy: 'http://127.0.0.1:1' } }
    expect(await laptop.exec(['sh', '-ec', script], options)).toMatchObject({ code: 0 })
  })

  test("keeps the caller's git -c settings when the shim removes its own", async () => {
    const env = { GIT_CONFIG_PARAMETERS: "'a.earlier=1'" }
    const script = `GIT_CONFIG_PARAMETERS="$GIT_CONFIG_PARAMETERS 'a.later=2'" git config --get-regexp '^(a|includeif)\\.'`
    expect((await laptop.exec(['sh', '-c', script], { env })).stdout).toBe('a.earlier 1\na.later 2\n')
  })

  test("shows a module's original remote URL, also to a provisioner", async () => {
    const show = 'git -C .terraform/modules/open remote get-url origin'
    const cwd = await callModules('open')
    await laptop.write(
      { 'show.tf': `resource "terraform_data" "a" {\n  provisioner "local-exec" { command = "${show}" }\n}\n` },
      cwd,
    )
    const script = `${name} get >&2; ${show}; ${name} apply -auto-approve -no-color`
    const { stdout } = await laptop.exec(['sh', '-ec', script], { cwd })
    expect(stdout.match(/http\S+open\.git/g)).toEqual([`${BASE}/open.git`, `${BASE}/open.git`])
  })

  test('fetches modules through the mirror even if shims cannot be used', async () => {
    await laptop.write({ 'a:b/.keep': '' })
    const env = { TMPDIR: join(laptop.home, 'a:b'), https_proxy: 'http://127.0.0.1:1' }
    const script = `git init -q && git remote add origin ${BASE}/live.git && ${name} get >&2 && git remote get-url origin`
    const run = await laptop.exec(['sh', '-c', script], { cwd: await callModules('open'), env })
    expect(run).toMatchObject({
      code: 0,
      stdout: `${BASE}/live.git\n`,
      summary: expect.stringContaining('has a colon'),
    })
  })

  test.each([`${BASE}/live.git`, ...repetitions(`git@${REGISTRY_HOST}:git/acme/live.git`)])(
    "behaves as it does without exec in the user's own repository: %s",
    async (url) => {
      const cwd = await laptop.project({ 'README.md': '' })
      const git = 'git -C repository'
      const setup = `git clone -q -c core.sshCommand=~/ssh -c user.name=a -c user.email=a@example.test ${url} repository`
      await waitForProcessResult(laptop.start(['sh', '-c', setup], { cwd }))
      // The mirror would not have the pushed branch yet, because its clock stands still.
      await laptop.exec(['git', 'ls-remote', url])
      const script = `${git} remote -v; ${git} config --list; ${git} push -q origin HEAD:pushed; ${git} fetch -q --prune
      ${git} pull -q origin pushed; ${git} ls-remote origin; ${git} branch --all; ${git} push -q origin :pushed`
      const run = await world.compare(laptop, ['sh', '-ec', script], {
        cwd,
        observe: ({ stdout, stderr }) => ({ stdout, stderr }),
      })
      expect(run).toMatchObject({ code: 0, stdout: expect.stringContaining('origin/pushed') })
    },
  )
})
