import { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import { getModuleRegistryUrl, requestModuleDownload, type TestModuleCall } from '../fixtures/module-client.ts'
import { getProviderRegistryUrl } from '../fixtures/registry-client.ts'
import { formatHostBlock, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import {
  EXAMPLE_REGISTRY_HOST,
  type FailureScenario,
  MODULE_ARCHIVE_PATH,
  SEALED_MIRROR_MODULE,
  type TroubleshootingSetup,
} from './troubleshooting-setup.ts'

/** The slowest scenario comes first, because the others run concurrently with it. */
export const MODULE_FAILURE_SCENARIOS: Readonly<Record<string, FailureScenario>> = {
  'module-download-failed': (setup, source) => {
    const location = '/files/huge.zip'
    // Clients get the location after 8 seconds, and then wait for the archive.
    setup.origin.fault({ when: ({ url }) => url === location }, { delayMs: 9_000, status: 404 })
    return { module: publish(setup, source, location), env: { TF_REGISTRY_CLIENT_TIMEOUT: '60' } }
  },
  'module-source-refused': (setup, source) => ({
    module: publish(setup, source, `s3::https://${EXAMPLE_REGISTRY_HOST}/modules/net.zip`),
  }),
  'module-private-git': (setup, source) => {
    setup.origin.serveGit('acme/private', { path: '/nowhere', login: 'x-access-token:a-token' })
    return { module: publish(setup, source, `git::https://${EXAMPLE_REGISTRY_HOST}/git/acme/private.git?ref=v1.0.0`) }
  },
  'module-tag-moved': async (setup, source) => {
    const repository = setup.opened.use(await TestGitRepository.create())
    setup.origin.serveGit('acme/moved', repository)
    await repository.commit({ 'main.tf': '# before\n' }, { tag: 'v1.0.0' })
    const module = publish(setup, source, `git::https://${EXAMPLE_REGISTRY_HOST}/git/acme/moved.git?ref=v1.0.0`)
    await requestModuleDownload(setup.plain, module.source, '1.0.0')
    await repository.commit({ 'main.tf': '# after\n' })
    repository.git('tag', '--force', 'v1.0.0')
    return {
      module,
      cliConfig: formatHostBlock(EXAMPLE_REGISTRY_HOST, {
        'modules.v1': getModuleRegistryUrl(setup.plain.url, EXAMPLE_REGISTRY_HOST),
      }),
    }
  },
  'module-invalid': (setup, source) => {
    setup.origin.fault(
      { when: ({ url }) => url === '/files/invalid.zip' },
      { status: 200, body: 'not a zip file', contentType: 'application/zip' },
    )
    return { module: publish(setup, source, '/files/invalid.zip') }
  },
  'module-lfs-missing': async (setup, source) => {
    const repository = setup.opened.use(await TestGitRepository.create())
    setup.origin.serveGit('acme/lfs', repository)
    const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${'0'.repeat(64)}\nsize 1\n`
    await repository.commit(
      { '.gitattributes': '*.bin filter=lfs\n', 'main.tf': '', 'data.bin': pointer },
      { tag: 'v1.0.0' },
    )
    return { module: publish(setup, source, `git::https://${EXAMPLE_REGISTRY_HOST}/git/acme/lfs.git?ref=v1.0.0`) }
  },
  'module-not-found': (_, source) => ({ module: { source: `${source}/aws` } }),
  'module-version-not-found': (setup, source) => ({
    module: { ...publish(setup, source, MODULE_ARCHIVE_PATH), version: '2.0.0' },
  }),
  'module-sealed': ({ sealed }) => ({
    module: { source: SEALED_MIRROR_MODULE, version: '1.1.0' },
    url: sealed.baseUrl,
  }),
  'modules-not-offered': ({ mirror }, source) => ({
    module: { source: `${source}/aws` },
    cliConfig:
      networkMirrorConfig(mirror.baseUrl) +
      formatHostBlock(EXAMPLE_REGISTRY_HOST, {
        'providers.v1': getProviderRegistryUrl(mirror.url, EXAMPLE_REGISTRY_HOST),
      }),
  }),
  'providers-not-offered': ({ mirror }) => ({
    cliConfig: formatHostBlock(EXAMPLE_REGISTRY_HOST, {
      'modules.v1': getModuleRegistryUrl(mirror.url, EXAMPLE_REGISTRY_HOST),
    }),
  }),
}

/** Publishes version 1.0.0 of a scenario's module, and returns a call of that module. */
function publish({ origin }: TroubleshootingSetup, source: string, location: string): TestModuleCall {
  const module = `${source}/aws`
  origin.publishModule({ module, version: '1.0.0', location })
  return { source: module, version: '1.0.0' }
}
