import { execFile } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect } from 'vitest'
import { readPreviousExport } from '../../../../src/operator/transfer/previous-export.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import type { CommandResult } from '../../../fixtures/run-command.ts'
import { BASE_ENV } from '../../../programs.ts'

/** An online and a sealed mirror, with their origin. */
export class AirGapTestbed {
  testbed!: GitTestbed
  online!: TestMirror
  sealed!: TestMirror
  #reloadable!: InProcessTestMirror

  /** The mirrors run for all tests of the file. */
  constructor() {
    const opened = new AsyncDisposableStack()
    beforeAll(async () => {
      this.testbed = opened.use(await GitTestbed.open())
      this.#reloadable = opened.use(await startMirror(this.testbed.options({ defaultOrigin: REGISTRY_HOST })))
      this.online = this.#reloadable
      this.sealed = opened.use(await this.testbed.start({ mode: 'sealed' }))
    })
    afterAll(() => opened.disposeAsync())
  }

  async setOnlinePolicy(policy: object): Promise<void> {
    await this.#reloadable.reload(this.testbed.options({ defaultOrigin: REGISTRY_HOST, policy }).config ?? {})
  }

  /** Writes files into a new directory. */
  async write(files: Record<string, string>): Promise<string> {
    const directory = this.testbed.newPath()
    for (const [name, text] of Object.entries(files)) {
      await mkdir(dirname(join(directory, name)), { recursive: true })
      await writeFile(join(directory, name), text)
    }
    return directory
  }

  /** Writes a root that has only this `main.tf`. */
  writeRoot(...blocks: string[]): Promise<string> {
    return this.write({ 'main.tf': blocks.join('\n') })
  }

  /** Publishes versions of `acme/NAME` for Linux and macOS. */
  async publishProvider(name: string, ...versions: string[]): Promise<void> {
    const platforms = ['linux_amd64', 'darwin_arm64']
    for (const version of versions) await this.testbed.origin.publish({ provider: `acme/${name}`, version, platforms })
  }

  /** Publishes `acme/NAME/aws`, and returns the option with which `warm` names it. */
  async publishModule(name: string, version: string, files: Record<string, string>): Promise<string> {
    await this.testbed.publish(`${name}-${version}`, files)
    const location = `${getGitItemName(`${name}-${version}`)}.git?ref=v1.0.0`
    this.testbed.origin.publishModule({ module: `acme/${name}/aws`, version, location })
    return `--module=acme/${name}/aws@${version}`
  }

  /** Runs a command at the online mirror that must succeed, and returns all its output. */
  async run(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runAdminCommand(this.online, ...args)
    expect(code, stdout + stderr).toBe(0)
    return stdout + stderr
  }

  async pin(set: string, ...args: string[]): Promise<void> {
    await this.run('warm', '--pin', set, ...args)
  }

  /** Returns the path of the file. */
  async export(...args: string[]): Promise<string> {
    const file = this.testbed.newPath()
    await this.run('export', file, ...args)
    return file
  }

  /** Runs an export that must succeed. `names` are the items that the file contains or omits, sorted. */
  async inspectExport(...args: string[]): Promise<{ file: string; output: string; names: string[] }> {
    const file = this.testbed.newPath()
    const output = await this.run('export', file, ...args)
    const { items } = await readPreviousExport(file, this.testbed.newPath())
    return { file, output, names: items.map(({ name }) => name).sort() }
  }

  /** Exports a pin set despite any predicted gap, and imports it. */
  async transfer(set: string): Promise<CommandResult> {
    return await runAdminCommand(this.sealed, 'import', await this.export('--pins', set, '--no-strict'))
  }

  /** Clones and then checks out a ref, as clients do. Returns the text of `main.tf`. */
  async checkOut(name: string, ref: string, mirror = this.sealed): Promise<string> {
    const directory = this.testbed.newPath()
    const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, this.testbed.directory.path)) }
    await promisify(execFile)(
      'git',
      ['clone', '--template=', `https://${REGISTRY_HOST}/git/acme/${name}.git`, directory],
      {
        env,
      },
    )
    await promisify(execFile)('git', ['checkout', ref], { cwd: directory, env })
    return await readFile(join(directory, 'main.tf'), 'utf8')
  }
}

/** A configuration that requires the provider `acme/NAME`. */
export function formatProviderRequirement(name: string, version = '>= 1.0.0'): string {
  return `terraform {\n  required_providers {\n    ${name} = { source = "${REGISTRY_HOST}/acme/${name}", version = "${version}" }\n  }\n}\n`
}

/** A call of the module `acme/NAME/aws`. */
export function formatModuleCall(name: string, version: string, directory = ''): string {
  return formatModuleCalls({ [name]: { source: `${REGISTRY_HOST}/acme/${name}/aws${directory}`, version } })
}

/** A call of the repository `acme/NAME`. `rest` has its directory and query. */
export function formatGitCall(name: string, rest = ''): string {
  return formatModuleCalls({ [name]: { source: `${getGitItemName(name)}.git${rest}` } })
}
