import { expect, test } from 'vitest'
import { formatRequiredProviders } from '../../../client/laptop.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { startFleetSite, startSingleSite } from './mirror-sites.ts'
import { expectExitCode, type TeamCheckout, ThreeTeamsTestbed } from './three-teams.ts'

const S3_SOURCE = 's3::https://store.example.test/modules/ledger.zip'

/** Warms only in the first week, so its range receives whatever the network team's warms bring. */
const PAYMENTS: TeamCheckout = {
  team: 'payments',
  roots: {
    live: formatRoot('net', { cloud: '1.1.0' }),
    // Never initialized, because a client would request the bucket directly.
    ledger: formatModuleCalls({ ledger: { source: S3_SOURCE } }),
  },
}
const NETWORK: TeamCheckout = { team: 'network', roots: { live: formatRoot('net', { cloud: '1.1.0' }) } }
const UPGRADED_NETWORK: TeamCheckout = { team: 'network', roots: { live: formatRoot('net', { cloud: '1.2.0' }) } }
/** The only team on Windows. No newer version of `cloud` is ever warmed for its platform. */
const DESKTOP: TeamCheckout = { team: 'desktop', roots: { live: formatRoot('label', { cloud: '1.0.0' }) } }
const EXTENDED_DESKTOP: TeamCheckout = {
  team: 'desktop',
  roots: { live: formatRoot('label', { cloud: '1.0.0', tls: '1.0.0' }) },
}

for (const { sites, startSite, programs } of [
  { sites: 'single mirrors', startSite: startSingleSite, programs: [] },
  { sites: 'fleets', startSite: startFleetSite, programs: ['minio'] },
]) {
  test.runIf(hasPrograms('terraform', 'tofu', ...programs))(
    `in three strict weekly transfers between ${sites}, one team's trouble never stops another team's init`,
    async () => {
      await using testbed = await ThreeTeamsTestbed.open(startSite)
      const payments = await runWeekWithUnmirroredSource(testbed)
      testbed.startNextWeek()
      await runWeekWithBrokenWarm(testbed, payments)
      testbed.startNextWeek()
      await runWeekWithRepairAndOutage(testbed, payments)
    },
    // On a busy machine, the fleets take several times as long.
    300_000,
  )
}

/** Returns the checkout of the payments team, with the option that it has pasted. */
async function runWeekWithUnmirroredSource(testbed: ThreeTeamsTestbed): Promise<TeamCheckout> {
  for (const version of ['1.0.0', '1.1.0']) await testbed.publishProvider('cloud', version)
  testbed.publishModule('net', '1.0.0', { 'main.tf': '', 'modules/unused/main.tf': '' })
  testbed.publishModule('label', '1.0.0', { 'main.tf': '' })

  const failure = expectExitCode(await testbed.warm(PAYMENTS), 1)
  const [, quoted, bare] = /--allow-missing (?:'([^']+)'|(\S+))/.exec(failure) ?? []
  expect(quoted ?? bare, failure).toBeDefined()
  const payments = { ...PAYMENTS, options: ['--allow-missing', String(quoted ?? bare)] }
  expect(expectExitCode(await testbed.warm(payments), 0)).toContain('Accepted by --allow-missing')
  for (const checkout of [NETWORK, DESKTOP]) expectExitCode(await testbed.warm(checkout), 0)

  const { exported, imported } = await testbed.transfer()
  expectExitCode(exported, 0)
  expectExitCode(imported, 0)

  await testbed.expectToInstall(payments, { net: '1.0.0', cloud: '1.1.0' })
  await testbed.expectToInstall(NETWORK, { net: '1.0.0', cloud: '1.1.0' })
  await testbed.expectToInstall(DESKTOP, { label: '1.0.0', cloud: '1.0.0' })
  return payments
}

async function runWeekWithBrokenWarm(testbed: ThreeTeamsTestbed, payments: TeamCheckout): Promise<void> {
  await testbed.publishProvider('cloud', '1.2.0')
  for (const name of ['dns', 'tls', 'extra']) await testbed.publishProvider(name, '1.0.0')
  testbed.publishModule('net', '1.1.0', {
    'main.tf': formatRequiredProviders({ dns: '1.0.0' }),
    // No root calls this directory, so its provider must not count as a gap.
    'modules/unused/main.tf': formatRequiredProviders({ extra: '1.0.0' }),
  })
  using _denial = testbed.origin.fault({ provider: 'acme/dns' }, { status: 403 })

  expect(expectExitCode(await testbed.warm(UPGRADED_NETWORK), 1)).toContain('acme/dns')
  expectExitCode(await testbed.warm(EXTENDED_DESKTOP), 0)

  const { exported, imported } = await testbed.transfer()
  const report = expectExitCode(exported, 1)
  expect(report).toMatch(/pin set network is incomplete.*acme\/dns 1\.0\.0/)
  expect(report).toMatch(/left out.*acme\/cloud 1\.2\.0.*acme\/net\/aws 1\.1\.0/)
  expect(report).not.toMatch(/payments|desktop/)
  expect(exported.stderr.trimEnd().split('\n').at(-1)).toMatch(/was written.*must be carried or deleted/)
  expectExitCode(imported, 0)

  // Version 1.1.0 of the module must stay behind, because it would arrive without its provider.
  await testbed.expectToInstall(payments, { net: '1.0.0', cloud: '1.1.0' })
  await testbed.expectToInstall(NETWORK, { net: '1.0.0', cloud: '1.1.0' })
  await testbed.expectToInstall(EXTENDED_DESKTOP, { label: '1.0.0', cloud: '1.0.0', tls: '1.0.0' })
  expect(expectExitCode(await testbed.check(UPGRADED_NETWORK), 1)).toContain('acme/cloud')
}

async function runWeekWithRepairAndOutage(testbed: ThreeTeamsTestbed, payments: TeamCheckout): Promise<void> {
  expectExitCode(await testbed.warm(UPGRADED_NETWORK), 0)
  using _outage = testbed.origin.fault({}, { status: 503 })
  expect(expectExitCode(await testbed.warm(EXTENDED_DESKTOP), 1)).toContain('status 503')

  const { exported, imported } = await testbed.transfer()
  const report = expectExitCode(exported, 0)
  expect(report).toContain('the pin set desktop lacks nothing')
  expect(report).not.toMatch(/payments|network/)
  expectExitCode(imported, 0)

  await testbed.expectToInstall(payments, { net: '1.1.0', cloud: '1.1.0', dns: '1.0.0' })
  await testbed.expectToInstall(UPGRADED_NETWORK, { net: '1.1.0', cloud: '1.2.0', dns: '1.0.0' })
  await testbed.expectToInstall(EXTENDED_DESKTOP, { label: '1.0.0', cloud: '1.0.0', tls: '1.0.0' })
}

/** A root that calls a module with a range, and requires exact versions of providers. */
function formatRoot(module: string, providers: Readonly<Record<string, string>>): string {
  const call = { source: `${REGISTRY_HOST}/acme/${module}/aws`, version: '~> 1.0' }
  return formatRequiredProviders(providers) + formatModuleCalls({ [module]: call })
}
