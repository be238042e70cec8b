import { setTimeout } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'

const METADATA_KINDS = ['discovery', 'versions', 'download', 'sums', 'signature'] as const
const PLATFORMS = [
  ...['amd64', 'arm64', '386', 'arm'].flatMap((arch) => [`linux_${arch}`, `freebsd_${arch}`, `windows_${arch}`]),
  ...['darwin_amd64', 'darwin_arm64'],
]
/** Two sequential origin requests exceed the deadline of one response, and OpenTofu has half a second to spare. */
const SLOW_MS = 5_000
/** Both mirrors run in this process. This keeps them from verifying their releases at the same moment. */
const STAGGER_MS = 1_200
const PROVIDERS = { one: '>= 1', two: '>= 1', three: '>= 1' }

/** Runs `init`, and returns the exit code, the installed providers and their checksums in the lock file. */
async function init(cliConfig: string, caPem: string, versions: Readonly<Record<string, string>>) {
  const required = Object.fromEntries(
    Object.entries(versions).map(([name, version]) => [name, { source: `${REGISTRY_HOST}/acme/${name}`, version }]),
  )
  await using workspace = await createWorkspace({ providers: required, cliConfig, caPem })
  const { code, output } = await workspace.run(['init'])
  const checksums = (await workspace.lockFile()).match(/"h1:.*"/g)
  return { result: { code, installed: await workspace.installed(), checksums }, output }
}

/** Applies one rate limit to all clients of an origin, without a Retry-After header. */
function limitRequests(origin: TestOrigin, perSecond: number): void {
  let taken: number[] = []
  const isOver = (): boolean => {
    const now = performance.now()
    taken = taken.filter((at) => now - at < 1_000)
    if (taken.length >= perSecond) return true
    taken.push(now)
    return false
  }
  origin.fault({ when: isOver }, { status: 429 })
}

const faultCases: [string, (origin: TestOrigin) => void][] = [
  [
    'matches a direct init if the origin allows 30 requests a second and sends no Retry-After',
    (origin) => limitRequests(origin, 30),
  ],
  [
    'matches a direct init if the origin responds only for the current platform',
    (origin) =>
      origin.fault({ kind: 'download', when: ({ platform }) => platform !== CURRENT_PLATFORM }, { drop: true }),
  ],
  [
    'matches a direct init if the origin returns 503 for one required provider',
    (origin) => origin.fault({ provider: 'acme/two' }, { status: 503 }),
  ],
]

describe.runIf(terraformAvailable())('init through the mirror, compared with a direct init', () => {
  for (const [title, injectFault] of faultCases) {
    test(title, async () => {
      await using origin = await startOrigin()
      for (const name of Object.keys(PROVIDERS)) {
        await origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: PLATFORMS })
      }
      await using mirror = await startMirror({ origin })
      injectFault(origin)
      const direct = await init(formatHostBlock(REGISTRY_HOST, origin.services()), origin.caPem, PROVIDERS)
      const mirrored = await init(networkMirrorConfig(mirror.baseUrl), mirror.caPem, PROVIDERS)
      expect(mirrored.result, mirrored.output).toEqual(direct.result)
    })
  }

  // This test comes last, so that loading modules at their first use takes none of the time to spare.
  test(`installs the same newest or older version if each metadata response takes ${SLOW_MS} ms`, async () => {
    await using origin = await startOrigin()
    const versions = ['1.0.0', '1.1.0']
    for (const version of versions) await origin.publish({ provider: 'acme/one', version, platforms: PLATFORMS })
    origin.fault({ kind: METADATA_KINDS }, { delayMs: SLOW_MS })
    const compare = async (version: string, index: number) => {
      await setTimeout(index * STAGGER_MS)
      await using mirror = await startMirror({ origin })
      const [direct, mirrored] = await Promise.all([
        init(formatHostBlock(REGISTRY_HOST, origin.services()), origin.caPem, { one: version }),
        init(networkMirrorConfig(mirror.baseUrl), mirror.caPem, { one: version }),
      ])
      expect(direct.result.code, direct.output).toBe(0)
      expect(mirrored.result, mirrored.output).toEqual(direct.result)
    }
    await Promise.all(versions.map(compare))
  })
})
