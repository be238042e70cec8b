import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { HOST, requireWidget } from '../../fixtures/mirror-workspace.ts'
import { bothServicesConfig, installedModules, moduleCalls, recommendedConfig } from '../../fixtures/module-client.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  credentialsConfig,
  terraformAvailable,
} from '../../fixtures/terraform-cli.ts'
import { tokenEntry, tokenOf } from '../access/two-teams.ts'
import { useEngine } from './fleet.suite.ts'
import { versions } from './fleet-client.ts'
import { NET, publishNet, WIDGET } from './fleet-fixture.ts'
import { startRoundRobin } from './round-robin.ts'

const auth = { tokens: { ci: tokenEntry('ci') }, linksValidFor: '10m' }
const openFleet = useEngine('memory')

describe.runIf(terraformAvailable()).each([
  { how: 'with a token', config: { auth } },
  { how: 'without authentication', config: {} },
])('terraform init through a round-robin load balancer, $how', ({ config }) => {
  test('installs a module and providers over both protocols, even if a replica is killed between requests', async () => {
    await using fleet = await openFleet()
    // By this replica's clock, all links signed by the other replicas have expired.
    const victim = await fleet.spawn({ config, clockAheadMs: 3_600_000 })
    const survivors = [await fleet.start({ config }), await fleet.start({ config })]
    await using balancer = await startRoundRobin([victim, ...survivors])
    const { url, caPem } = balancer
    const credentials = [HOST, new URL(url).host].map((host) => credentialsConfig(host, tokenOf('ci'))).join('')
    for (const version of versions(3)) {
      await fleet.origin.publish({ provider: WIDGET, version, platforms: [CURRENT_PLATFORM] })
      publishNet(fleet.origin, version)
    }
    const install = async (version: string, cliConfig: string): Promise<void> => {
      await using workspace = await createWorkspace({
        providers: requireWidget(version),
        cliConfig: cliConfig + credentials,
        caPem,
      })
      await writeFile(join(workspace.dir, 'modules.tf'), moduleCalls({ net: { source: `${HOST}/${NET}`, version } }))
      const { code, output } = await workspace.run(['init'])
      expect(code, output).toBe(0)
      expect(await workspace.installed()).toEqual([`${HOST}/${WIDGET}/${version}/${CURRENT_PLATFORM}`])
      expect(await readFile(join((await installedModules(workspace)).net ?? '', 'main.tf'), 'utf8')).toBe(
        `# ${version}\n`,
      )
    }

    await install('1.0.0', recommendedConfig(url))
    await install('1.0.1', bothServicesConfig(url))
    expect(fleet.origin.count('archive')).toBe(2)

    // The replica that serves the download metadata is killed before the client follows its first link.
    balancer.beforeRequest = async (path) => {
      if (balancer.replicas.length === 1) {
        balancer.replicas = survivors
        await victim.kill()
      } else if (path.includes('/download/') && !victim.child.killed) balancer.replicas = [victim]
    }
    await install('1.0.2', bothServicesConfig(url))
    expect(victim.child.signalCode).toBe('SIGKILL')
  })
})
