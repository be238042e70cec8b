import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { freePort } from '../fixtures/free-port.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { BASE_ENV } from '../programs.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { readDocsCodeBlocks } from './guide.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const NOT_CLONED = ['node_modules', 'data', 'build', 'dist', '.git', 'test', 'coverage', 'config.yaml']
const page = readFileSync(join(ROOT, 'docs', 'quick-start.md'), 'utf8')
const commands = [...page.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block = '']) => block)
const [start = '', project = '', client = '', look = '', startSealed = '', again = '', , testRegistry = ''] = commands

/** A clone with its packages, and a test origin that plays registry.terraform.io. */
interface Sandbox {
  readonly clone: string
  readonly home: string
  /** The free port that replaces each port in the documentation. */
  readonly ports: Readonly<Record<string, number>>
}

test.skipIf(terraformAvailable() === undefined)(
  'the commands in docs/quick-start.md work as written',
  async () => {
    expect(commands).toHaveLength(8)
    expect(start).toBe('npm ci && npm start\n')
    // A separate test runs the commands that this one prints.
    expect(testRegistry).toBe('npm run origin\n')
    await using origin = await startOrigin({ hosts: ['registry.terraform.io'] })
    await origin.publish({ provider: 'hashicorp/null', version: '3.2.4' })
    await using directory = await createTempDirectory()
    const sandbox = await clone(directory.path, origin)
    // Commands of one terminal run in one shell, so they share variables and the working directory.
    const terminal = adapt(`${project}\n${client}`, sandbox)
    {
      await using mirror = await startMirror('npm start', sandbox)
      // This line must come before the build, which prints nothing for seconds.
      expect(mirror.output).toMatch(/^\n?(> .*\n)*\n?Building the program…\n/)
      const first = await run(terminal, sandbox)
      expect(first.output).toMatch(/Installed hashicorp\/null v3\.2\.4 \(verified checksum\)/)
      expect(await run(adapt(look, sandbox), sandbox)).toEqual({ code: 0, output: '{"versions":{"3.2.4":{}}}' })
    }
    await origin.stop()
    {
      await using _ = await startMirror(startSealed.trim(), sandbox)
      const second = await run(`${terminal.replace('terraform init', '')}\n${again}`, sandbox)
      expect(second.output).toContain('Terraform has been successfully initialized')
      expect(second.output).toContain('Installed hashicorp/null v3.2.4')
    }
    expect(origin.count(`archive hashicorp/null 3.2.4 ${CURRENT_PLATFORM}`)).toBe(1)
  },
  120_000,
)

test.runIf(terraformAvailable() && hasPrograms('curl'))('the three uses in the README work as written', async () => {
  await using origin = await startOrigin({ hosts: ['registry.terraform.io'] })
  await origin.publish({ provider: 'hashicorp/null', version: '3.2.4' })
  await using directory = await createTempDirectory()
  const sandbox = await clone(directory.path, origin)
  const [, install = '', networkMirror, , warm, sidecar, runner] = readDocsCodeBlocks('../README.md', 'sh')
  // Installing takes seconds, so only `.ci/readme` runs that line and `exec`.
  const setup = install.replace(/^curl .*/m, 'terramirror() { node /path/to/terramirror/dist/terramirror.js "$$@"; }')
  const step = (block = 'false') => adapt(`cd /path/to/terramirror\n${setup}cd ~\n${block}`, sandbox)
  const installed = { code: 0, output: expect.stringContaining('Installed hashicorp/null v3.2.4') }
  await writeFile(join(sandbox.home, 'main.tf'), 'resource "null_resource" "example" {}\n')

  await using _mirror = await startMirror('npm start', sandbox)
  expect(await run(step(networkMirror), sandbox)).toEqual(installed)
  expect(await run(step(warm), sandbox)).toEqual({ code: 0, output: expect.stringContaining('"state":"done"') })
  await using _sidecar = await startMirror(step(sidecar?.replace(/ &$/m, '')), sandbox)
  expect(await run(step(runner), sandbox)).toEqual(installed)
  expect(origin.count(`archive hashicorp/null 3.2.4 ${CURRENT_PLATFORM}`)).toBe(1)
})

async function clone(directory: string, origin: TestOrigin): Promise<Sandbox> {
  const ports = { 8443: await freePort(), 8444: await freePort(), 8445: await freePort() }
  const sandbox = { clone: join(directory, 'terramirror'), home: join(directory, 'home'), ports }
  await mkdir(sandbox.home)
  const isCloned = (source: string) => source === ROOT || !NOT_CLONED.includes(basename(source))
  await cp(ROOT, sandbox.clone, { recursive: true, filter: isCloned })
  await symlink(join(ROOT, 'node_modules'), join(sandbox.clone, 'node_modules'))
  await writeFile(join(directory, 'origin-ca.pem'), origin.caPem)
  const registry = { address: origin.address, caFile: join(directory, 'origin-ca.pem') }
  const config = {
    listen: { port: ports[8443] },
    admin: { listen: { port: ports[8444] } },
    origins: { 'registry.terraform.io': registry },
  }
  await writeFile(join(sandbox.clone, 'config.yaml'), stringify(config))
  return sandbox
}

function adapt(command: string, { clone, ports }: Sandbox): string {
  return command.replaceAll(/844[345]/g, (port) => String(ports[port])).replaceAll('/path/to/terramirror', clone)
}

function environment({ home }: Sandbox): NodeJS.ProcessEnv {
  return { ...BASE_ENV, HOME: home, CHECKPOINT_DISABLE: '1' }
}

/** Runs a command in the clone until the mirror serves; disposing is Ctrl-C. */
async function startMirror(command: string, sandbox: Sandbox): Promise<AsyncDisposable & { readonly output: string }> {
  const child = spawn('bash', ['-c', command], {
    cwd: sandbox.clone,
    env: environment(sandbox),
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

async function run(script: string, sandbox: Sandbox): Promise<{ code: number; output: string }> {
  const child = spawn('bash', ['-e', '-c', script], {
    cwd: sandbox.home,
    env: environment(sandbox),
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: 60_000,
  })
  const ended = once(child, 'close')
  const output = await Promise.all([text(child.stdout), text(child.stderr)])
  const [code] = await ended
  return { code: code ?? -1, output: output.join('') }
}
