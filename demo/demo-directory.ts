import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { freePort } from '../test/fixtures/free-port.ts'
import { networkMirrorConfig } from '../test/fixtures/terraform-cli.ts'
import type { OriginReadyMessage } from './origin-process.ts'

/** The files that the mirror and the sidecar write for their users. */
export const CA_FILE = 'data/trust/ca.pem'
export const ADMIN_TOKEN_FILE = 'data/state/admin-token'
export const SIDECAR_CLI_CONFIG_FILE = 'sidecar/cli.tfrc'

/** The temporary directory for all files of the demo, whose paths are relative to it. It is removed on disposal. */
export class DemoDirectory implements AsyncDisposable {
  readonly path: string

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

  /** Writes the configuration of a sidecar like `example/sidecar.yaml`, and returns its path. */
  async writeSidecarConfig(mirrorUrl: string, host: string): Promise<string> {
    return this.#write(
      'sidecar.yaml',
      stringify({
        parent: { url: new URL('/', mirrorUrl).href, caFile: CA_FILE },
        origins: [host],
        dataDir: 'sidecar/data',
        clientConfigDir: 'sidecar',
        // A sidecar needs a fixed port, which it writes into the CLI configuration.
        listen: { port: await freePort(), tls: 'off' },
        admin: 'off',
        log: { format: 'json' },
      }),
    )
  }

  /** Writes the CLI configuration for the network mirror, and returns its path. */
  writeCliConfig(mirrorUrl: string): Promise<string> {
    return this.#write('mirror.tfrc', networkMirrorConfig(mirrorUrl))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.path, { recursive: true, force: true })
  }

  async #write(name: string, text: string): Promise<string> {
    await writeFile(join(this.path, name), text)
    return name
  }
}
