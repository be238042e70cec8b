import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { expect } from 'vitest'
import { findPrograms } from '../../../clients.ts'
import { readAdminToken } from '../../../fixtures/admin-client.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import type { TestMirror, TestMirrorOptions } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { recommendedCliConfig } from '../../../fixtures/module-client.ts'
import type { TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { runCommand } from '../../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, createWorkspace } from '../../../fixtures/terraform-cli.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'
import { writeFileTree } from '../../in-house/in-house-fixture.ts'
import type { MirrorSite } from './mirror-sites.ts'

const PLATFORM_OF_TEAM = { payments: CURRENT_PLATFORM, network: CURRENT_PLATFORM, desktop: 'windows_amd64' }
/** In a fleet, the operator never uses the replica of a team's command, and everyone moves on by one each week. */
const FIRST_REPLICA = { operator: 0, payments: 1, network: 2, desktop: 1 }
const CLIENTS = ['terraform', 'tofu']
const WEEK_MS = 7 * 24 * 3_600_000

/** Also the name of the team's token and pin set. */
type Team = keyof typeof PLATFORM_OF_TEAM

/** A team's code. Clients initialize only the root `live`. */
export interface TeamCheckout {
  readonly team: Team
  /** The `main.tf` of each root, by directory. */
  readonly roots: { readonly live: string; readonly [directory: string]: string }
  /** What the team's pipeline adds to each `warm`. */
  readonly options?: readonly string[]
}

interface CommandOutcome {
  readonly code: number
  /** Both streams. */
  readonly output: string
  readonly stderr: string
}

/** A registry, both sides of an air gap, and the commands of `docs/air-gapped.md`. */
export class ThreeTeamsTestbed implements AsyncDisposable {
  readonly origin: TestOrigin
  readonly #testbed: GitTestbed
  readonly #online: MirrorSite
  readonly #sealed: MirrorSite
  readonly #opened: AsyncDisposableStack
  readonly #versionListPaths = new Set<string>()
  #previousExport: string | undefined
  #week = 0

  private constructor(testbed: GitTestbed, online: MirrorSite, sealed: MirrorSite, opened: AsyncDisposableStack) {
    this.origin = testbed.origin
    this.#testbed = testbed
    this.#online = online
    this.#sealed = sealed
    this.#opened = opened
  }

  static async open(startSite: (options: TestMirrorOptions) => Promise<MirrorSite>): Promise<ThreeTeamsTestbed> {
    await using opened = new AsyncDisposableStack()
    const testbed = opened.use(await GitTestbed.open())
    const tokens = Object.fromEntries(
      Object.keys(PLATFORM_OF_TEAM).map((team) => [team, createTokenConfig(team, { role: 'warm', pins: [team] })]),
    )
    const online = opened.use(await startSite(testbed.options({ git: {}, admin: { tokens } })))
    const sealed = opened.use(await startSite(testbed.options({ git: {}, mode: 'sealed' })))
    return new ThreeTeamsTestbed(testbed, online, sealed, opened.move())
  }

  startNextWeek(): void {
    this.#week += 1
    this.#testbed.expire(WEEK_MS)
  }

  /** Publishes `acme/NAME` for the platforms of all teams. */
  async publishProvider(name: string, version: string): Promise<void> {
    const platforms = [...new Set(Object.values(PLATFORM_OF_TEAM))]
    await this.origin.publish({ provider: `acme/${name}`, version, platforms })
    this.#versionListPaths.add(`/providers/${REGISTRY_HOST}/acme/${name}/index.json`)
  }

  /** Publishes `acme/NAME/aws`. */
  publishModule(name: string, version: string, files: Readonly<Record<string, string>>): void {
    const location = `/files/${name}-${version}.zip`
    const zip = zipSync(Object.fromEntries(Object.entries(files).map(([path, text]) => [path, Buffer.from(text)])))
    this.origin.page(REGISTRY_HOST, location, { status: 200, headers: {}, body: bufferBody(Buffer.from(zip)) })
    this.origin.publishModule({ module: `acme/${name}/aws`, version, location })
    this.#versionListPaths.add(`/v1/modules/${REGISTRY_HOST}/acme/${name}/aws/versions`)
  }

  /** Runs a team's pipeline at the online mirror, with the team's token. */
  async warm(checkout: TeamCheckout): Promise<CommandOutcome> {
    const args = [...(await this.#prepareWarm(checkout)), '--pin', checkout.team]
    return await runWithToken(this.#pickReplica(this.#online, checkout.team), args, getTestToken(checkout.team))
  }

  /** Runs the weekly export, and imports its file whatever the exit code. */
  async transfer(): Promise<{ exported: CommandOutcome; imported: CommandOutcome }> {
    const file = `${this.#testbed.newPath()}.tar`
    const after = this.#previousExport === undefined ? [] : ['--after', this.#previousExport]
    this.#previousExport = file
    const exporter = this.#pickReplica(this.#online, 'operator')
    const importer = this.#pickReplica(this.#sealed, 'operator')
    const exported = await runWithToken(exporter, ['export', file, '--pins', '*', ...after])
    const imported = await runWithToken(importer, ['import', file])
    // The version lists of the other replicas may lag behind an import.
    const lists = await this.#readVersionLists(importer)
    for (const replica of this.#sealed.replicas) await expect.poll(() => this.#readVersionLists(replica)).toEqual(lists)
    return { exported, imported }
  }

  /** Runs the guide's last check: the team's warm at the sealed mirror. */
  async check(checkout: TeamCheckout): Promise<CommandOutcome> {
    return await runWithToken(this.#pickReplica(this.#sealed, checkout.team), await this.#prepareWarm(checkout))
  }

  /** Both clients must install exactly these versions of modules and providers, and the last check must pass. */
  async expectToInstall(checkout: TeamCheckout, versions: Readonly<Record<string, string>>): Promise<void> {
    const installed = await Promise.all(CLIENTS.map((client) => this.#install(client, checkout)))
    expect(installed, checkout.team).toEqual(CLIENTS.map(() => versions))
    expectExitCode(await this.check(checkout), 0)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync()
  }

  #pickReplica({ replicas }: MirrorSite, caller: keyof typeof FIRST_REPLICA): TestMirror {
    return replicas[(FIRST_REPLICA[caller] + this.#week) % replicas.length] as TestMirror
  }

  async #readVersionLists(mirror: TestMirror): Promise<unknown[]> {
    const responses = await Promise.all(Array.from(this.#versionListPaths, (path) => mirror.request(path)))
    return responses.map((response) => (response.status === 200 ? response.json() : response.status))
  }

  async #prepareWarm({ team, roots, options = [] }: TeamCheckout): Promise<string[]> {
    const files = Object.entries(roots).map(([directory, code]) => [`${directory}/main.tf`, code])
    const directory = await writeFileTree(this.#testbed.newPath(), Object.fromEntries(files))
    const clients = CLIENTS.flatMap((client) => ['--for', client])
    return ['warm', directory, ...clients, '--platform', PLATFORM_OF_TEAM[team], ...options]
  }

  /** Starts without a lock file, so that a range gets the newest version that has crossed the air gap. */
  async #install(client: string, { team, roots }: TeamCheckout): Promise<Record<string, string>> {
    const { url, caPem } = this.#sealed
    const program = findPrograms(client).at(-1) ?? client
    await using workspace = await createWorkspace({
      providers: {},
      cliConfig: recommendedCliConfig(url),
      caPem,
      program,
    })
    await writeFile(join(workspace.dir, 'main.tf'), roots.live)
    const platform = PLATFORM_OF_TEAM[team]
    // For another platform, these two commands select and download what `init` would.
    const asOtherPlatform = [['get'], ['providers', 'lock', `-net-mirror=${url}providers/`, `-platform=${platform}`]]
    for (const args of platform === CURRENT_PLATFORM ? [['init']] : asOtherPlatform) {
      const { code, output } = await workspace.run(args)
      expect(code, `${client} ${args[0]} of ${team}: ${output}`).toBe(0)
    }
    const manifest = await readFile(join(workspace.dir, '.terraform/modules/modules.json'), 'utf8')
    const modules: { Key: string; Version?: string }[] = JSON.parse(manifest).Modules
    const providers = (await workspace.lockFile()).matchAll(/\/acme\/(\w+)" \{\s+version\s+= "(.+)"/g)
    return Object.fromEntries([
      ...modules.filter(({ Key }) => Key !== '').map(({ Key, Version }) => [Key, Version]),
      ...Array.from(providers, ([, name, version]) => [name, version]),
    ])
  }
}

/** Returns the command's output. */
export function expectExitCode({ code, output }: CommandOutcome, expected: number): string {
  expect(code, output).toBe(expected)
  return output
}

/** Without a token, the command runs as the mirror's operator. */
async function runWithToken(mirror: TestMirror, args: readonly string[], token?: string): Promise<CommandOutcome> {
  const trust = mirror.caPem === '' ? [] : ['--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
  const env = { TERRAMIRROR_ADMIN_TOKEN: token ?? (await readAdminToken(mirror)) }
  const { code, stdout, stderr } = await runCommand([...args, '--server', mirror.adminUrl, ...trust], env)
  return { code, output: stdout + stderr, stderr }
}
