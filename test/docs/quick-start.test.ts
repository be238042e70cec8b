import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { cp, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { findPrograms } from '../clients.ts'
import { freePort } from '../fixtures/free-port.ts'
import { NO_PUBLIC_ROOTS_ENV } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../fixtures/origin/sample-modules.ts'
import { hasPrograms } from '../prerequisites.ts'
import { BASE_ENV } from '../programs.ts'
import { repetitions } from '../repetitions.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { readDocsCodeBlocks } from './guide.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const NOT_CLONED = ['node_modules', 'data', 'build', 'dist', '.git', 'test', 'coverage', 'config.yaml']
const REGISTRIES = ['registry.terraform.io', 'registry.opentofu.org']
const CLIENTS = ['terraform', 'tofu']
const INSTALLED = 'Installed hashicorp/null v3.2.4'
const OWN_CONFIGURATION = 'provider_installation {\n  direct {}\n}\n'
const OWN_PROJECT = `terraform {
  required_providers {
    widget = { source = "registry.acme.example/acme/widget" }
  }
}
module "net" { source = "registry.acme.example/acme/net/aws" }
`
const START_WITHOUT_BUILD = 'npm start --ignore-scripts'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let directory: string
let clone: string
let home: string
/** The free port that replaces each port in the documentation. */
let ports: Readonly<Record<string, number>>

describe.runIf(hasPrograms(...CLIENTS, 'curl', 'git'))('in a fresh clone, for a user with a ~/.terraformrc', () => {
  beforeAll(async () => {
    origin = opened.use(await startOrigin({ hosts: REGISTRIES }))
    for (const host of REGISTRIES) {
      for (const name of ['null', 'random'])
        await origin.publish({ provider: `${host}/hashicorp/${name}`, version: '3.2.4' })
    }
    ports = { 8443: await freePort(), 8444: await freePort(), 8445: await freePort() }
    directory = opened.use(await createTempDirectory()).path
    home = await createHome()
    await createClone()
  })
  beforeEach(async () => {
    home = await createHome()
    await run('git clean -fdxq data example')
    const settings = { address: origin.address, caFile: '../origin-ca.pem' }
    await writeConfig({ origins: Object.fromEntries(REGISTRIES.map((host) => [host, settings])) })
  })
  afterAll(() => opened.disposeAsync())

  describe('the README', () => {
    const [start, runTests, networkMirror = '', warm = '', sidecar = '', runner = '', ownRegistry = ''] =
      readDocsCodeBlocks('../README.md', 'sh')

    test.each(['terraform', ...repetitions('tofu')])(
      'caches a provider with %s and the network mirror',
      async (client) => {
        await using _mirror = await startMirror(START_WITHOUT_BUILD)
        expect(await run(withClient(networkMirror, client))).toMatch(/^registry\.\S+\/hashicorp\/null +3\.2\.4/m)
        expect(listArchives('data')).toHaveLength(1)
      },
    )

    test('caches a provider with curl', async () => {
      await using _mirror = await startMirror(START_WITHOUT_BUILD)
      await run(warm)
      expect(listArchives('data')).toHaveLength(1)
    })

    test('caches a provider for OpenTofu with curl', async () => {
      const [, addition] = /add `(&.*?)` to the URL/.exec(readFileSync(join(ROOT, 'README.md'), 'utf8')) ?? []
      await using _mirror = await startMirror(START_WITHOUT_BUILD)
      expect(await run(warm.replace('wait=true', `wait=true${addition}`))).toContain('registry.opentofu.org/hashicorp')
    })

    test.each(['tofu', ...repetitions('terraform')])('caches a provider with %s and the sidecar', async (client) => {
      await using _mirror = await startMirror(START_WITHOUT_BUILD)
      await using _sidecar = await startMirror(sidecar)
      expect(await run(withClient(runner, client))).toContain(INSTALLED)
      expect(listArchives('example/sidecar/data')).toHaveLength(1)
    })

    test('serves a provider and a module from an unsigned registry over plain http, and doctor agrees', async () => {
      await using registry = await startOrigin({ isPlain: true })
      await registry.publish({ provider: 'acme/widget', version: '1.0.0', key: null })
      publishModuleFiles(registry, 'acme/net/aws', '1.0.0', { 'main.tf': '# net\n' })
      const [settings = ''] = readDocsCodeBlocks('../README.md', 'yaml')
      await writeConfig(parse(settings.replace('9000', String(registry.port))))
      await using _mirror = await startMirror(START_WITHOUT_BUILD)
      for (const client of CLIENTS) {
        await run('rm -rf ../my-project && mkdir ../my-project')
        await writeFile(join(directory, 'my-project/main.tf'), OWN_PROJECT)
        // doctor, the first command, would rightly report the tests' dead proxy and empty CA file.
        await run(`env -u HTTPS_PROXY -u SSL_CERT_FILE ${withClient(ownRegistry, client)}`)
        expect(await run('ls ../my-project/.terraform/providers/*/acme/widget')).toBe('1.0.0\n')
        expect(await run('cat ../my-project/.terraform/modules/net/main.tf')).toBe('# net\n')
      }
    })

    test('has uses that work again in another order and with the other client, and change only ignored files', async () => {
      expect([start, runTests]).toEqual(['npm ci && npm start\n', 'npm test\n'])
      const status = await run('git status --porcelain')
      await using _mirror = await startMirror(START_WITHOUT_BUILD)
      await using _sidecar = await startMirror(sidecar)
      await run(withClient(networkMirror + warm + runner, 'terraform'))
      expect(listArchives('example/sidecar/data')).toHaveLength(1)
      await run(withClient(runner + warm + networkMirror + runner, 'tofu'))
      await run(withClient(runner + networkMirror, 'terraform'))

      expect(await run('git status --porcelain')).toBe(status)
      expect(await run('cd && find . ! -type d ! -path "./.npm/*"')).toBe('./.terraformrc\n')
      expect(await readFile(join(home, '.terraformrc'), 'utf8')).toBe(OWN_CONFIGURATION)
    })
  })

  test('the commands in docs/quick-start.md work as written', async () => {
    const [, , init = ''] = readDocsCodeBlocks('../README.md', 'sh')
    const [startSealed = '', again = '', exec = '', ...others] = readDocsCodeBlocks('quick-start.md', 'sh')
    // A separate test runs the commands that this one prints.
    expect(others).toEqual(['npm run origin\n'])
    {
      await using mirror = await startMirror('npm start')
      // This line must come before the build, which prints nothing for seconds.
      expect(mirror.output).toMatch(/^\n?(> .*\n)*\n?terramirror: building the program\n/)
      expect(await run(withClient(init, 'terraform'))).toContain(`${INSTALLED} (verified checksum)`)
    }
    const requests = origin.requests.length
    await using _sealed = await startMirror(startSealed.replace('npm start', START_WITHOUT_BUILD))
    expect(await run(withClient(again, 'terraform'))).toContain(INSTALLED)
    const [clean] = again.split('\n')
    expect(await run(withClient(`${clean}\n${exec}`, 'terraform'))).toContain('1 provider prepared')
    expect(origin.requests).toHaveLength(requests)
  }, 120_000)
})

async function createHome(): Promise<string> {
  const path = await mkdtemp(join(directory, 'home'))
  await writeFile(join(path, '.terraformrc'), OWN_CONFIGURATION)
  return path
}

/** As after `npm ci`, but with free ports. */
async function createClone(): Promise<void> {
  clone = join(directory, "a user's clone")
  const isCloned = (source: string) => source === ROOT || !NOT_CLONED.includes(basename(source))
  await cp(ROOT, clone, { recursive: true, filter: isCloned })
  await symlink(join(ROOT, 'node_modules'), join(clone, 'node_modules'))
  for (const name of ['mirror.tfrc', 'sidecar.yaml']) {
    const file = join(clone, 'example', name)
    await writeFile(file, withFreePorts(await readFile(file, 'utf8')))
  }
  await writeFile(join(directory, 'origin-ca.pem'), origin.caPem)
  await run('npm run build && git init && git add example')
}

function writeConfig(settings: object): Promise<void> {
  const listeners = { listen: { port: ports[8443] }, admin: { listen: { port: ports[8444] } } }
  return writeFile(join(clone, 'config.yaml'), stringify({ ...listeners, ...settings }))
}

function withFreePorts(content: string): string {
  return content.replaceAll(/\b844[345]\b/g, (port) => String(ports[port]))
}

function withClient(script: string, client: string): string {
  return script.replaceAll(' terraform ', ` '${findPrograms(client)[0]}' `)
}

/** Checksums, signatures and keys are blobs too, so this looks for the ZIP signature. */
function listArchives(dataDir: string): string[] {
  const entries = globSync('**/blobs/**', { cwd: join(clone, dataDir), withFileTypes: true })
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  return files.filter((file) => readFileSync(file, 'latin1').startsWith('PK'))
}

function environment(): NodeJS.ProcessEnv {
  return {
    ...BASE_ENV,
    ...NO_PUBLIC_ROOTS_ENV,
    HOME: home,
    CHECKPOINT_DISABLE: '1',
    npm_config_update_notifier: 'false',
  }
}

/** Runs a command in the clone until the mirror serves; disposing is Ctrl-C. */
async function startMirror(command: string): Promise<AsyncDisposable & { readonly output: string }> {
  const child = spawn('bash', ['-c', command], {
    cwd: clone,
    env: environment(),
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const ended = once(child, 'exit')
  let output = ''
  const serving = new Promise<void>((resolve) => {
    const read = (chunk: Buffer) => {
      output += chunk
      if (/^at https?:.*\/$/m.test(output)) resolve()
    }
    child.stdout.on('data', read)
    child.stderr.on('data', read)
  })
  await Promise.race([
    serving,
    ended.then(([code]) => Promise.reject(new Error(`${command} ended with ${code}: ${output}`))),
  ])
  return {
    output,
    async [Symbol.asyncDispose]() {
      // Signals the whole process group, as a terminal does.
      process.kill(-(child.pid ?? 0), 'SIGINT')
      await ended
    },
  }
}

/** Runs a script in the clone, and returns its output. The test fails if one of its commands does. */
async function run(script: string): Promise<string> {
  const child = spawn('sh', ['-ec', withFreePorts(script)], {
    cwd: clone,
    // The dead proxy makes every request fail that bypasses the mirror.
    env: { ...environment(), HTTPS_PROXY: 'http://127.0.0.1:9', NO_PROXY: 'localhost' },
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: 60_000,
  })
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  expect(code, `${script}\n${stdout}${stderr}`).toBe(0)
  return stdout + stderr
}
