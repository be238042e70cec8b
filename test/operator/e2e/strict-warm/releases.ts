import { zipSync } from 'fflate'
import { formatRequiredProviders } from '../../../client/laptop.ts'
import type { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { type GitTestbed, getGitItemName } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, type TestModuleCall } from '../../../fixtures/module-client.ts'
import type { TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'

/** A git repository, whose top directory needs the provider `tls`. */
export const STACK = getGitItemName('stack')
/** A registry module from the tags of that repository. It needs `dns`. */
export const NET = `${REGISTRY_HOST}/acme/net/aws`
/** A registry module from an archive. It needs `time`. */
export const LABEL = `${REGISTRY_HOST}/acme/label/aws`

const PROVIDERS = ['cloud', 'dns', 'tls', 'time'].map((name) => `${REGISTRY_HOST}/acme/${name}`)
/** More than a download reserves at its start, so that the archives decide when a small cache is full. */
const PROVIDER_BYTES = 500_000

export interface Release {
  readonly address: string
  readonly version: string
}

/** Everything starts with 1.0.0 and this version, which is the only one that ever changes. */
export const CHANGING_VERSION = '1.1.0'
export const CHANGING_RELEASES: readonly Release[] = [
  ...[...PROVIDERS, NET, LABEL].map((address) => ({ address, version: CHANGING_VERSION })),
  { address: STACK, version: `v${CHANGING_VERSION}` },
]

/** Publishing a version again gives it other contents. */
export class Publisher {
  readonly #origin: TestOrigin
  readonly #repository: TestGitRepository
  readonly #nestedCalls: string
  #serial = 0

  private constructor(origin: TestOrigin, repository: TestGitRepository, nestedCalls: string) {
    this.#origin = origin
    this.#repository = repository
    this.#nestedCalls = nestedCalls
  }

  /** `nestedCalls` are in each version of `STACK` and `NET`. */
  static async open(testbed: GitTestbed, nestedCalls: Record<string, TestModuleCall>): Promise<Publisher> {
    const publisher = new Publisher(testbed.origin, await testbed.publish('stack'), formatModuleCalls(nestedCalls))
    for (const version of ['1.0.0', CHANGING_VERSION]) await publisher.release(version)
    return publisher
  }

  async release(version: string): Promise<void> {
    await this.publishArchives(version)
    await this.tagNewCommit(version)
  }

  async publishArchives(version: string): Promise<void> {
    for (const provider of PROVIDERS)
      await this.#origin.publish({ provider, version, platforms: [CURRENT_PLATFORM], archiveBytes: PROVIDER_BYTES })
    const location = `/files/label-${version}.zip`
    const zip = zipSync({ 'main.tf': Buffer.from(this.#writeCode({ time: '~> 1.0' })) })
    this.#origin.page(REGISTRY_HOST, location, { status: 200, headers: {}, body: bufferBody(Buffer.from(zip)) })
    this.#origin.publishModule({ module: LABEL, version, location })
  }

  /** Also moves `main` and the tag `v1`. */
  async tagNewCommit(version: string): Promise<void> {
    await this.#repository.commit({
      'main.tf': this.#writeCode({ tls: version }) + this.#nestedCalls,
      'net/main.tf': this.#writeCode({ dns: version }) + this.#nestedCalls,
      'db/main.tf': this.#writeCode({ tls: `>= ${version}` }),
    })
    for (const tag of [`v${version}`, 'v1']) this.#repository.git('tag', '--force', tag)
    this.#origin.publishModule({ module: NET, version, location: `${STACK}.git//net?ref=v${version}` })
  }

  #writeCode(providers: Record<string, string>): string {
    return `# ${++this.#serial}\n${formatRequiredProviders(providers)}`
  }
}
