import { GitRepository } from '../fixtures/git-source-fixture.ts'
import { askModule, type ModuleCall, moduleBase } from '../fixtures/module-client.ts'
import { registryBase } from '../fixtures/registry-client.ts'
import { hostConfig, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { HOST, MODULE_FILES, SEALED_MODULE, type Stage, type Trouble } from './trouble-stage.ts'

/** The slowest scenario comes first, because the others run concurrently with it. */
export const MODULE_TROUBLES: Readonly<Record<string, Trouble>> = {
  'module-download-failed': (setup, source) => {
    const location = '/files/huge.zip'
    // Clients get the location after 8 seconds, and then wait for the archive.
    setup.origin.fault({ when: ({ url }) => url === location }, { delayMs: 9_000, status: 404 })
    return { module: publish(setup, source, location), env: { TF_REGISTRY_CLIENT_TIMEOUT: '60' } }
  },
  'module-source-refused': (setup, source) => ({
    module: publish(setup, source, `s3::https://${HOST}/modules/net.zip`),
  }),
  'module-private-git': (setup, source) => {
    setup.origin.serveGit('acme/private', { path: '/nowhere', login: 'x-access-token:a-token' })
    return { module: publish(setup, source, `git::https://${HOST}/git/acme/private.git?ref=v1.0.0`) }
  },
  'module-tag-moved': async (setup, source) => {
    const repository = setup.opened.use(await GitRepository.create())
    setup.origin.serveGit('acme/moved', repository)
    await repository.commit({ 'main.tf': '# before\n' }, { tag: 'v1.0.0' })
    const module = publish(setup, source, `git::https://${HOST}/git/acme/moved.git?ref=v1.0.0`)
    await askModule(setup.plain, module.source, '1.0.0')
    await repository.commit({ 'main.tf': '# after\n' })
    repository.git('tag', '--force', 'v1.0.0')
    return { module, cliConfig: hostConfig(HOST, { 'modules.v1': moduleBase(setup.plain.url, HOST) }) }
  },
  'module-not-found': (_, source) => ({ module: { source: `${source}/aws` } }),
  'module-version-not-found': (setup, source) => ({
    module: { ...publish(setup, source, MODULE_FILES), version: '2.0.0' },
  }),
  'module-sealed': ({ sealed }) => ({ module: { source: SEALED_MODULE, version: '1.1.0' }, url: sealed.baseUrl }),
  'modules-not-offered': ({ mirror }, source) => ({
    module: { source: `${source}/aws` },
    cliConfig:
      networkMirrorConfig(mirror.baseUrl) + hostConfig(HOST, { 'providers.v1': registryBase(mirror.url, HOST) }),
  }),
  'providers-not-offered': ({ mirror }) => ({
    cliConfig: hostConfig(HOST, { 'modules.v1': moduleBase(mirror.url, HOST) }),
  }),
}

/** Publishes version 1.0.0 of a scenario's module, and returns a call of that module. */
function publish({ origin }: Stage, source: string, location: string): ModuleCall {
  const module = `${source}/aws`
  origin.publishModule({ module, version: '1.0.0', location })
  return { source: module, version: '1.0.0' }
}
