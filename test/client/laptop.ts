import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { stringify } from 'yaml'
import type { Client } from '../clients.ts'
import { MIRROR_PROCESS_ENV, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import type { TestOrigin } from '../fixtures/origin/origin.ts'
import { PROGRAM } from '../programs.ts'

export const LOCK_FILE = '.terraform.lock.hcl'

export interface LaptopRunResult {
  /** The exit code, or the signal that ended the process. */
  readonly code: number | string
  readonly stdout: string
  readonly stderr: string
  /** The last line of Terramirror itself. */
  readonly summary: string
}

export interface LaptopRunOptions {
  readonly cwd?: string
  readonly env?: Readonly<Record<string, string | undefined>>
  readonly detached?: boolean
}

/** A user's machine with an empty home and no configuration. It reaches nothing but loopback. */
export class TestLaptop implements AsyncDisposable {
  readonly root: string
  readonly env: Record<string, string | undefined>
  #count = 0

  private constructor(root: string, client: Client | undefined) {
    this.root = root
    this.env = {
      ...MIRROR_PROCESS_ENV,
      PATH: [...(client ? [dirname(client.program)] : []), process.env.PATH].join(delimiter),
      HOME: this.home,
      TMPDIR: this.tmp,
      XDG_DATA_DIRS: join(root, 'none'),
      // Nothing listens there.
      https_proxy: 'http://127.0.0.1:1',
      http_proxy: 'http://127.0.0.1:1',
      CHECKPOINT_DISABLE: '1',
      TF_CLI_ARGS_init: '-no-color',
      GIT_CONFIG_NOSYSTEM: '1',
      GIT_TERMINAL_PROMPT: '0',
    }
  }

  /** `client` comes first on its PATH. */
  static async create(client?: Client): Promise<TestLaptop> {
    const laptop = new TestLaptop(await mkdtemp(join(tmpdir(), 'laptop-')), client)
    for (const directory of [laptop.home, laptop.tmp]) await mkdir(directory)
    return laptop
  }

  get home(): string {
    return join(this.root, 'home')
  }

  get tmp(): string {
    return join(this.root, 'tmp')
  }

  get cache(): string {
    return join(this.home, '.cache', 'terramirror')
  }

  /** Sets the variables for a team's mirror. */
  async useMirror({ url, caPem }: Pick<TestMirror, 'url' | 'caPem'>, token?: string): Promise<void> {
    await this.write({ 'mirror-ca.pem': caPem })
    Object.assign(this.env, {
      TERRAMIRROR_URL: url,
      TERRAMIRROR_CA_FILE: join(this.home, 'mirror-ca.pem'),
      TERRAMIRROR_TOKEN: token,
    })
  }

  /** Lets the built-in mirror reach a test origin, as a registry and as a git host. */
  async configureBuiltIn(
    { address, caPem }: Pick<TestOrigin, 'address' | 'caPem'>,
    more: Record<string, unknown> = {},
  ): Promise<void> {
    const config = {
      origins: { [REGISTRY_HOST]: { address, caFile: 'ca.pem' } },
      git: { [REGISTRY_HOST]: { include: ['git/acme/*'], address } },
      hosts: { [REGISTRY_HOST]: { caFile: 'ca.pem' } },
      upstream: { retries: 0 },
      ...more,
    }
    await this.write({ '.config/terramirror/config.yaml': stringify(config), '.config/terramirror/ca.pem': caPem })
  }

  /** Writes files below a directory, by default the home. */
  async write(files: Readonly<Record<string, string>>, directory = this.home): Promise<void> {
    for (const [name, content] of Object.entries(files)) {
      await mkdir(dirname(join(directory, name)), { recursive: true })
      await writeFile(join(directory, name), content)
    }
  }

  /** A new directory with these files. */
  async project(files: Readonly<Record<string, string>>): Promise<string> {
    const directory = join(this.root, `project ${++this.#count}`)
    await this.write(files, directory)
    return directory
  }

  start(
    [program = '', ...args]: readonly string[],
    { cwd = this.home, env, detached }: LaptopRunOptions = {},
  ): ChildProcess {
    return spawn(program, args, { cwd, detached, env: { ...this.env, ...env } })
  }

  terramirror(args: readonly string[], options?: LaptopRunOptions): Promise<LaptopRunResult> {
    return waitForProcessResult(this.start([...PROGRAM, ...args], options))
  }

  /** `terramirror exec -- COMMAND…`. */
  exec(
    command: readonly string[],
    options?: LaptopRunOptions & { flags?: readonly string[] },
  ): Promise<LaptopRunResult> {
    return this.terramirror(['exec', ...(options?.flags ?? []), '--', ...command], options)
  }

  /** The process of the built-in mirror, if its state file exists. */
  async readBuiltInMirrorState(): Promise<{ pid: number; url: string; adminUrl: string; ca: string } | undefined> {
    return JSON.parse(await readFile(join(this.cache, 'mirror.json'), 'utf8').catch(() => 'null')) ?? undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if ((await this.readBuiltInMirrorState()) !== undefined) await this.terramirror(['local', 'stop'])
    await rm(this.root, { recursive: true, force: true })
  }
}

export async function waitForProcessResult(child: ChildProcess): Promise<LaptopRunResult> {
  child.stdin?.end()
  const read = (stream: ChildProcess['stdout']) => (stream === null ? '' : text(stream))
  const [[code, signal], stdout, stderr] = await Promise.all([
    once(child, 'close'),
    read(child.stdout),
    read(child.stderr),
  ])
  const summary = stderr.split('\n').findLast((line) => line.startsWith('terramirror: ')) ?? ''
  return { code: code ?? signal, stdout, stderr, summary: summary.slice('terramirror: '.length) }
}

/** `main.tf` that needs these providers of `acme`, each with a version constraint. */
export function formatRequiredProviders(versions: Readonly<Record<string, string>>): string {
  const lines = Object.entries(versions).map(
    ([name, version]) => `    ${name} = { source = "${REGISTRY_HOST}/acme/${name}", version = "${version}" }\n`,
  )
  return `terraform {\n  required_providers {\n${lines.join('')}  }\n}\n`
}

export function getClientCommandName({ product }: Client): 'terraform' | 'tofu' {
  return product === 'OpenTofu' ? 'tofu' : 'terraform'
}
