import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { networkMirrorConfig } from '../test/fixtures/terraform-cli.ts'
import { type DemoProviderRequirement, LOCK_FILE, MAIN_TF_FILE } from './client.ts'
import type { OriginReadyMessage } from './origin-process.ts'

/** The temporary directory for all files of the demo. It is removed on disposal. */
export class DemoDirectory implements AsyncDisposable {
  readonly path: string
  /** The shell variable that stands for the directory in the commands on the screen. */
  readonly variable = '$demo'

  private constructor(path: string) {
    this.path = path
  }

  static async create(): Promise<DemoDirectory> {
    const directory = new DemoDirectory(await mkdtemp(join(tmpdir(), 'terramirror-demo-')))
    for (const name of ['home', 'tmp']) await mkdir(join(directory.path, name))
    return directory
  }

  get dataDir(): string {
    return join(this.path, 'data')
  }

  /** The environment of the demo's processes. Only `PATH` is inherited from the user. */
  get env(): NodeJS.ProcessEnv {
    return {
      PATH: process.env.PATH,
      HOME: join(this.path, 'home'),
      TMPDIR: join(this.path, 'tmp'),
      CHECKPOINT_DISABLE: '1',
      // Go reads the system's CA directories as well as SSL_CERT_FILE. This makes the client trust only that file.
      SSL_CERT_DIR: join(this.path, 'home'),
    }
  }

  /** Shortens a path for the commands on the screen. */
  readonly shorten = (path: string): string => path.replace(this.path, this.variable)

  /** Writes the mirror's configuration and returns its path. */
  async writeMirrorConfig({ host, address, caPem }: OriginReadyMessage): Promise<string> {
    await writeFile(join(this.path, 'origin-ca.pem'), caPem)
    return this.#write(
      'mirror.yaml',
      stringify({
        listen: { port: 0, tls: 'auto' },
        dataDir: './data',
        // The demo must see new versions immediately. The usual value is five minutes.
        freshness: { versions: '1s' },
        log: { format: 'json' },
        origins: { [host]: { address, caFile: './origin-ca.pem' } },
      }),
    )
  }

  /** Writes the CLI configuration and returns its path. */
  writeCliConfig(mirrorUrl: string): Promise<string> {
    return this.#write('cli.tfrc', networkMirrorConfig(mirrorUrl))
  }

  /** Creates a directory with a configuration that requires these providers, and returns its path. */
  async writeConfiguration(name: string, requirements: readonly DemoProviderRequirement[]): Promise<string> {
    const lines = requirements.map(
      ({ name, source, version }) => `    ${name} = { source = "${source}", version = "${version}" }\n`,
    )
    await mkdir(join(this.path, name))
    await this.#write(join(name, MAIN_TF_FILE), `terraform {\n  required_providers {\n${lines.join('')}  }\n}\n`)
    return join(this.path, name)
  }

  /** Copies only the configuration and the lock file of `from` to a new directory, and returns its path. */
  async cloneConfiguration(from: string, name: string): Promise<string> {
    const to = join(this.path, name)
    await mkdir(to)
    for (const file of [MAIN_TF_FILE, LOCK_FILE]) await cp(join(from, file), join(to, file))
    return to
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.path, { recursive: true, force: true })
  }

  async #write(name: string, text: string): Promise<string> {
    const path = join(this.path, name)
    await writeFile(path, text)
    return path
  }
}
