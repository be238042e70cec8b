import { createOriginSigningKey } from '../fixtures/origin/origin-key.ts'
import { registryCliConfig } from '../fixtures/registry-client.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import {
  BANNED_VERSION,
  EXAMPLE_REGISTRY_HOST,
  type FailureScenario,
  MODULE_ARCHIVE_PATH,
  type ScenarioClientOptions,
  TEAM_HIDDEN_VERSION,
} from './troubleshooting-setup.ts'

/** Each of these items has a version with a bad signature. */
export const FORGED_VERSION = '0.9.0'
const VERSIONS = ['1.0.0', BANNED_VERSION, '2.0.0', TEAM_HIDDEN_VERSION]

/** A policy hides what the client needs. */
export const POLICY_FAILURE_SCENARIOS: Readonly<Record<string, FailureScenario>> = {
  'provider-banned': () => ({}),
  'version-banned': ofProvider(() => ({ version: BANNED_VERSION })),
  'range-banned': ofProvider(() => ({ version: '>= 1.2.0, != 1.4.0, < 2.0.0' })),
  'version-banned-in-registry': async (setup, source) => ({
    ...(await ofProvider(() => ({ version: '~> 1.5' }))(setup, source)),
    cliConfig: registryCliConfig(setup.mirror.url, EXAMPLE_REGISTRY_HOST),
  }),
  'locked-version-banned': ofProvider((source) => ({
    lockFile: `provider "${source}" {\n  version = "${BANNED_VERSION}"\n  hashes  = ["h1:${'A'.repeat(43)}="]\n}\n`,
  })),
  'version-hidden-from-team': ofProvider(() => ({ version: TEAM_HIDDEN_VERSION, token: 'payments' })),
  'version-too-new': ofProvider(() => ({ version: '2.0.0' })),
  'version-missing-beside-ban': ofProvider(() => ({ version: '~> 7.0' })),
  'module-banned': (_, source) => ({ module: { source: `${source}/aws` } }),
  'module-version-banned': ({ origin }, source) => {
    const module = `${source}/aws`
    for (const version of VERSIONS) origin.publishModule({ module, version, location: MODULE_ARCHIVE_PATH })
    return { module: { source: module, version: BANNED_VERSION } }
  },
}

function ofProvider(toOptions: (source: string) => Partial<ScenarioClientOptions>): FailureScenario {
  return async ({ origin }, provider) => {
    const platforms = [CURRENT_PLATFORM]
    for (const version of VERSIONS) await origin.publish({ provider, version, platforms })
    const key = await createOriginSigningKey()
    await origin.publish({ provider, version: FORGED_VERSION, platforms, key, listedKeys: [origin.key] })
    return toOptions(provider)
  }
}
