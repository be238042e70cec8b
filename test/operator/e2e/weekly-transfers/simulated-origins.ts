import { zipSync } from 'fflate'
import { formatRequiredProviders } from '../../../client/laptop.ts'
import type { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { type GitTestbed, getGitItemName } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, type TestModuleCall } from '../../../fixtures/module-client.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import type { SeededRandom } from '../../../server/chaos/random.ts'

export const SIMULATED_PLATFORMS = [CURRENT_PLATFORM, 'windows_amd64', 'freebsd_amd64']

/**
 * A root calls the registry module `net` or the repository `stack`. Those may call the registry module `label` or the
 * repository `base`. Each level has its own providers, so constraints never conflict, and a root fails only if an item
 * is missing.
 */
export const SIMULATED_PROVIDERS = ['cloud', 'dns', 'tls', 'time']
export const SIMULATED_MODULES = ['net', 'label']
export const SIMULATED_REPOSITORIES = ['stack', 'base']

/** A registry and a git host. Each change returns its description. */
export class SimulatedOrigins {
  readonly #testbed: GitTestbed
  readonly #random: SeededRandom
  readonly #listed = new Map<string, string[]>()
  readonly #repositories = new Map<string, TestGitRepository>()
  #minor = 0
  #features = 1

  constructor(testbed: GitTestbed, random: SeededRandom) {
    this.#testbed = testbed
    this.#random = random
  }

  async populate(): Promise<string[]> {
    for (const name of SIMULATED_PROVIDERS) await this.releaseProvider(name)
    for (const name of SIMULATED_REPOSITORIES) this.#repositories.set(name, await this.#testbed.publish(name))
    return [
      await this.releaseModule('label'),
      await this.releaseRepository('base'),
      await this.releaseModule('net'),
      await this.releaseRepository('stack'),
      await this.rebaseFeature(),
    ]
  }

  /** The one branch of `stack` besides `main`. */
  get feature(): string {
    return `feature/${this.#features}`
  }

  get featureCommit(): string {
    return this.#repository('stack').git('rev-parse', this.feature)
  }

  /** The contents of the file that differs in each commit of `stack`. */
  serialOf(ref: string): string {
    return this.#repository('stack').git('show', `${ref}:serial`)
  }

  newest(name: string): string {
    return this.#listed.get(name)?.at(-1) ?? ''
  }

  async releaseProvider(name: string): Promise<string> {
    const version = this.#addVersion(name)
    await this.#testbed.origin.publish({ provider: `acme/${name}`, version, platforms: SIMULATED_PLATFORMS })
    return `${name} ${version}`
  }

  async releaseModule(name: string): Promise<string> {
    const code = await this.#writeCode(name)
    const version = this.#addVersion(name)
    const location = `/files/${name}-${version}.zip`
    const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from(code) })))
    this.#testbed.origin.page(REGISTRY_HOST, location, { status: 200, headers: {}, body })
    this.#testbed.origin.publishModule({ module: `acme/${name}/aws`, version, location })
    return `${name} ${version} ${summarizeDependencies(code)}`
  }

  /** Withdraws the newest version of a provider or module, unless it is the only one. */
  withdraw(): string | undefined {
    const names = [...SIMULATED_PROVIDERS, ...SIMULATED_MODULES].filter((name) => this.#listed.get(name)?.length !== 1)
    if (names.length === 0) return undefined
    const name = this.#random.pick(names)
    const version = this.#listed.get(name)?.pop()
    if (SIMULATED_MODULES.includes(name)) this.#testbed.origin.withdrawModule(`acme/${name}/aws`, version)
    else this.#testbed.origin.withdraw(`acme/${name}`, version)
    return `${name} ${version}`
  }

  async push(name: string, branch: string): Promise<string> {
    const repository = this.#repository(name)
    const [top, below] = [await this.#writeCode(name), await this.#writeCode(name)]
    repository.git('checkout', '--quiet', branch)
    const commit = await repository.commit({ 'main.tf': top, 'modules/db/main.tf': below, serial: `${++this.#minor}` })
    repository.git('checkout', '--quiet', 'main')
    return `${name} ${branch} ${commit.slice(0, 7)} ${summarizeDependencies(top)}, modules/db ${summarizeDependencies(below)}`
  }

  /** Adds a release tag to a new commit of `main`, and moves the tag `v1` there. */
  async releaseRepository(name: string): Promise<string> {
    const pushed = await this.push(name, 'main')
    const tag = `v${this.#addVersion(name)}`
    for (const each of [tag, 'v1']) this.#repository(name).git('tag', '--force', '--message=release', each)
    return `${tag} and v1 at ${pushed}`
  }

  rebaseFeature(): Promise<string> {
    this.#repository('stack').git('branch', '--force', this.feature, 'main')
    return this.push('stack', this.feature)
  }

  /** Deletes the branch without merging it, and starts the next one. */
  async deleteFeature(): Promise<string> {
    const deleted = this.feature
    this.#repository('stack').git('branch', '-D', deleted)
    this.#features += 1
    return `${deleted}, followed by ${await this.rebaseFeature()}`
  }

  /** New code often needs a provider version that no mirror has seen. */
  async #writeCode(name: string): Promise<string> {
    const { pick, chance } = this.#random
    const isLeaf = name === 'label' || name === 'base'
    const provider = isLeaf ? 'time' : pick(['dns', 'tls'])
    if (chance(0.6)) await this.releaseProvider(provider)
    const providers = formatRequiredProviders({ [provider]: pick(['', '', '>= ']) + this.newest(provider) })
    if (isLeaf || chance(0.6)) return providers
    const inner = pick<TestModuleCall>([
      { source: `${REGISTRY_HOST}/acme/label/aws`, version: this.newest('label') },
      { source: `${REGISTRY_HOST}/acme/label/aws`, version: '~> 1.0' },
      { source: `${getGitItemName('base')}.git?ref=main` },
      { source: `${getGitItemName('base')}.git//modules/db?ref=v${this.newest('base')}` },
    ])
    return providers + formatModuleCalls({ inner })
  }

  #addVersion(name: string): string {
    const version = `1.${++this.#minor}.0`
    this.#listed.set(name, [...(this.#listed.get(name) ?? []), version])
    return version
  }

  #repository(name: string): TestGitRepository {
    return this.#repositories.get(name) as TestGitRepository
  }
}

/** The sources and versions in Terraform code, on one line. */
export function summarizeDependencies(code: string): string {
  return `(${Array.from(code.matchAll(/ = "(?:[^"]*acme\/)?([^"]+)"/g), ([, value]) => value).join(' ')})`
}
