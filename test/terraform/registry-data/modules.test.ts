import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parseModuleLocation } from '../../../src/terraform/protocol/module-location.ts'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import { toCanonicalVersion } from './client-rules.ts'
import { listDataSetFiles, readDataSetFile } from './data-set.ts'
import {
  createFakeModuleRegistry,
  type DataSetModule,
  moduleRepositoryUrl,
  readDataSetModules,
  renderModuleDownloadJson,
  renderModuleVersionsJson,
  stripLeadingV,
} from './module-site.ts'
import { forEachConcurrently, NamedCounters } from './named-counters.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'

const HOST = 'registry.opentofu.org'
const DERIVED_DIRECTORY = 'v1-derived/v1/modules/'
/** Terraform's grammar of a module's address; no source can have any other. */
const ADDRESS = /^[0-9A-Za-z](?:[\w-]{0,62}[0-9A-Za-z])?\/[0-9A-Za-z](?:[\w-]{0,62}[0-9A-Za-z])?\/[0-9a-z]{1,64}$/

let repository: TestGitRepository
beforeAll(async () => {
  repository = await TestGitRepository.create()
})
afterAll(() => repository[Symbol.asyncDispose]())

describeWithTestVectors('modules from real registry data', () => {
  test('the fake registry renders module responses exactly as registry.opentofu.org does', () => {
    const modules = new Map(readDataSetModules().map((module) => [module.name, module]))
    const derived = listDataSetFiles(DERIVED_DIRECTORY).map((file) => file.slice(DERIVED_DIRECTORY.length))
    expect(derived).toHaveLength(9)
    for (const path of derived) {
      const [namespace, name, system, version] = path.split('/')
      const module = modules.get(`${namespace}/${name}/${system}`)
      if (module === undefined) throw new Error(`${path} is not in the slice`)
      const tag = module.tags.find((each) => stripLeadingV(each) === version) ?? ''
      const rendered = version === 'versions' ? renderModuleVersionsJson(module) : renderModuleDownloadJson(module, tag)
      expect(rendered, path).toBe(readDataSetFile(DERIVED_DIRECTORY + path))
    }
  })

  test('every real git tag is parsed correctly as the ref of a module location', () => {
    let count = 0
    for (const module of readDataSetModules()) {
      for (const tag of module.tags) {
        const body = Buffer.from(renderModuleDownloadJson(module, tag))
        const endpoint = new URL(`https://${HOST}/v1/modules/${module.name}/1.0.0/download`)
        const { source } = parseModuleLocation({ status: 200, header: undefined, body, endpoint })
        expect(source).toEqual({ kind: 'git', url: new URL(moduleRepositoryUrl(module.name)), ref: tag, subfolder: '' })
        count += 1
      }
    }
    expect(count).toBe(2_647)
  })

  // Takes half a minute, so it runs only in `npm run test:large`.
  test.skipIf(findGitHttpBackend() === undefined || process.env.HEAVY === undefined)(
    'the mirror lists every valid module of the data set, and fetches one version of each',
    { timeout: 300_000 },
    async () => {
      const commit = await repository.commit({ 'main.tf': '# module\n' })
      const modules = readDataSetModules()
      const tagged = new Map(modules.map((module) => [module.name, sample(module)]))
      const site = createFakeModuleRegistry(HOST, modules, { gitDir: join(repository.path, '.git'), commit, tagged })
      await using registry = await startMirrorForFakeSite(site, { hosts: [HOST] })
      const tally = new NamedCounters(Object.keys(EXPECTED))

      await forEachConcurrently(modules, 4, async (module) => {
        tally.add('module files')
        const list = await registry.mirror.request(`/v1/modules/${HOST}/${module.name}/versions`)
        if (!ADDRESS.test(module.name)) {
          expect([list.status, list.json().code], module.name).toEqual([404, 'INVALID_ADDRESS'])
          return tally.add('of an address that no client can write: 404')
        }
        const versions = list.json().modules[0].versions.map(({ version }: { version: string }) => version)
        const expected = new Set(module.tags.flatMap((tag) => toCanonicalVersion(stripLeadingV(tag)) ?? []))
        expect(new Set(versions), module.name).toEqual(expected)
        expect(versions, module.name).toHaveLength(expected.size)
        tally.add('versions in the data', module.tags.length)
        tally.add('versions listed', versions.length)
        for (const tag of tagged.get(module.name)?.slice(0, 1) ?? []) {
          const version = encodeURIComponent(versionOf(tag))
          const response = await registry.mirror.request(`/v1/modules/${HOST}/${module.name}/${version}/download`)
          expect(response.status, `${module.name} ${tag}: ${response.body}`).toBe(204)
          tally.add('versions fetched from their repository')
        }
      })
      console.log(`modules of registry data through the mirror:\n${tally}`)
      expect(tally.toObject()).toEqual(EXPECTED)
    },
  )
})

const EXPECTED = {
  'module files': 24,
  'of an address that no client can write: 404': 2,
  'versions in the data': 2_642,
  'versions listed': 2_586,
  'versions fetched from their repository': 22,
}

/** All tags of one version: the first with an unusual tag, or else the newest. */
function sample({ tags }: DataSetModule): string[] {
  const chosen = tags.find((tag) => !/^v?\d+\.\d+\.\d+$/.test(tag)) ?? tags[0] ?? ''
  return tags.filter((tag) => versionOf(tag) === versionOf(chosen))
}

function versionOf(tag: string): string {
  return toCanonicalVersion(stripLeadingV(tag)) ?? ''
}
