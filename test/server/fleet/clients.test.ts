import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { findPrograms } from '../../clients.ts'
import { REGISTRY_HOST, requireWidgetProvider } from '../../fixtures/mirror-workspace.ts'
import {
  formatModuleCalls,
  providerAndModuleHostBlock,
  readInstalledModuleDirs,
  recommendedCliConfig,
} from '../../fixtures/module-client.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  credentialsConfig,
  terraformAvailable,
} from '../../fixtures/terraform-cli.ts'
import { repetitions } from '../../repetitions.ts'
import { createTokenConfig, getTestToken } from '../access/two-teams.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { generatePatchVersions } from './fleet-client.ts'
import { NET_MODULE, publishNetModule, WIDGET_PROVIDER } from './fleet-fixture.ts'
import { startRoundRobinBalancer } from './round-robin.ts'

const auth = { tokens: { ci: createTokenConfig('ci') }, linksValidFor: '10m' }
const openFleet = useFleetS3Server('memory')

describe
  .runIf(terraformAvailable())
  .each([{ how: 'with a token', config: { auth } }, ...repetitions({ how: 'without authentication', config: {} })])(
  'terraform init through a round-robin load balancer, $how',
  ({ config }) => {
    test('installs a module and providers over both protocols, even if a replica is killed between requests', async () => {
      await using fleet = await openFleet()
      // By this replica's clock, all links signed by the other replicas have expired.
      const victim = await fleet.spawn({ config, clockAheadMs: 3_600_000 })
      const survivors = [await fleet.start({ config }), await fleet.start({ config })]
      await using balancer = await startRoundRobinBalancer([victim, ...survivors])
      const { url, caPem } = balancer
      const credentials = [REGISTRY_HOST, new URL(url).host]
        .map((host) => credentialsConfig(host, getTestToken('ci')))
        .join('')
      for (const version of generatePatchVersions(3)) {
        await fleet.origin.publish({ provider: WIDGET_PROVIDER, version, platforms: [CURRENT_PLATFORM] })
        publishNetModule(fleet.origin, version)
      }
      const install = async (version: string, cliConfig: string): Promise<void> => {
        await using workspace = await createWorkspace({
          providers: requireWidgetProvider(version),
          cliConfig: cliConfig + credentials,
          caPem,
        })
        await writeFile(
          join(workspace.dir, 'modules.tf'),
          formatModuleCalls({ net: { source: `${REGISTRY_HOST}/${NET_MODULE}`, version } }),
        )
        const { code, output } = await workspace.run(['init'])
        expect(code, output).toBe(0)
        expect(await workspace.installed()).toEqual([
          `${REGISTRY_HOST}/${WIDGET_PROVIDER}/${version}/${CURRENT_PLATFORM}`,
        ])
        expect(await readFile(join((await readInstalledModuleDirs(workspace)).net ?? '', 'main.tf'), 'utf8')).toBe(
          `# ${version}\n`,
        )
      }

      await install('1.0.0', recommendedCliConfig(url))
      await install('1.0.1', providerAndModuleHostBlock(url))
      expect(fleet.origin.count('archive')).toBe(2)

      // The replica that serves the download metadata is killed before the client follows its first link.
      balancer.beforeRequest = async (path) => {
        if (balancer.replicas.length === 1) {
          balancer.replicas = survivors
          await victim.kill()
        } else if (path.includes('/download/') && !victim.child.killed) balancer.replicas = [victim]
      }
      await install('1.0.2', providerAndModuleHostBlock(url))
      expect(victim.child.signalCode).toBe('SIGKILL')
    })
  },
)

test.runIf(terraformAvailable())(
  'with addIfMissing and a token, both clients install an unsigned provider whose files come from different replicas',
  async () => {
    await using fleet = await openFleet()
    const config = { auth, origins: { [REGISTRY_HOST]: { verification: { signatures: 'addIfMissing' } } } }
    const replicas = [await fleet.start({ config }), await fleet.start({ config }), await fleet.start({ config })]
    await using balancer = await startRoundRobinBalancer(replicas)
    const { url, caPem } = balancer
    const cliConfig = providerAndModuleHostBlock(url) + credentialsConfig(REGISTRY_HOST, getTestToken('ci'))
    const platforms = [CURRENT_PLATFORM, 'plan9_386']
    const shapes: Partial<Parameters<typeof fleet.origin.publish>[0]>[] = [
      { key: null },
      { document: ({ shasums_url, shasums_signature_url, signing_keys, ...onlyShasum }) => onlyShasum },
    ]
    const programs = ['terraform', 'tofu'].flatMap((name) => findPrograms(name).slice(0, 1))
    // Each run has its own version, so that only one replica has seen it when the client follows the links.
    const runs = programs.flatMap((program) => shapes.map((shape) => ({ program, shape })))
    const releases = await Promise.all(
      runs.map(({ shape }, i) =>
        fleet.origin.publish({ ...shape, provider: WIDGET_PROVIDER, version: `1.0.${i}`, platforms }),
      ),
    )
    for (const [i, { program }] of runs.entries()) {
      const providers = requireWidgetProvider(`1.0.${i}`)
      await using workspace = await createWorkspace({ providers, cliConfig, caPem, program })
      const { code, output } = await workspace.run(['init'])
      expect(code, output).toBe(0)
      for (const platform of platforms)
        expect(await workspace.lockFile()).toContain(`zh:${releases[i]?.package(platform).sha256}`)
    }
  },
)
