import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { listDataSetFiles, readDataSetFile } from './data-set.ts'
import type { FakeSiteHandler, FakeSiteResponse } from './metadata-origin.ts'

/** A module's address without the host, and the tags of its repository. */
export interface DataSetModule {
  /** `NAMESPACE/NAME/SYSTEM`. */
  readonly name: string
  readonly tags: readonly string[]
}

export function readDataSetModules(): DataSetModule[] {
  return listDataSetFiles('modules').map((file) => {
    const [, , namespace, name, system = ''] = file.split('/')
    const { versions }: { versions: { version: string }[] } = JSON.parse(readDataSetFile(file))
    return {
      name: `${namespace}/${name}/${system.replace(/\.json$/, '')}`,
      tags: versions.map(({ version }) => version),
    }
  })
}

/** `versions` as the generator of registry.opentofu.org writes it: one leading `v` is taken off. */
export function renderModuleVersionsJson({ tags }: DataSetModule): string {
  return JSON.stringify({ modules: [{ versions: tags.map((tag) => ({ version: stripLeadingV(tag) })) }] }, null, 2)
}

/** The `download` response, with the tag unchanged. If two tags give the same version, the later one wins. */
export function renderModuleDownloadJson({ name }: DataSetModule, tag: string): string {
  return JSON.stringify({ location: `git::${moduleRepositoryUrl(name)}?ref=${tag}` }, null, 2)
}

export function moduleRepositoryUrl(name: string): string {
  const [namespace, module, system] = name.split('/')
  return `https://github.com/${namespace}/terraform-${system}-${module}`
}

/** The version in the list for a tag. */
export function stripLeadingV(tag: string): string {
  return tag.replace(/^v/, '')
}

/**
 * Imitates registry.opentofu.org for these modules, and github.com as a static file server. Every repository is the one
 * in `gitDir`, whose commit has all the tags in `tagged`.
 */
export function createFakeModuleRegistry(
  host: string,
  modules: readonly DataSetModule[],
  git: { readonly gitDir: string; readonly commit: string; readonly tagged: ReadonlyMap<string, readonly string[]> },
): FakeSiteHandler {
  const base = `https://${host}/v1/modules/`
  const byName = new Map(modules.map((module) => [module.name, module]))
  const names = new Map(modules.map(({ name }) => [moduleRepositoryUrl(name), name]))
  return async (url) => {
    if (url === `https://${host}/.well-known/terraform.json`) return { body: '{"modules.v1":"/v1/modules/"}' }
    if (url.startsWith(base)) return registryResponse(byName, url.slice(base.length))
    const [, repository = '', path = ''] = /^(https:\/\/github\.com\/[^/]+\/[^/]+)\/(.+?)(?:\?|$)/.exec(url) ?? []
    const name = names.get(repository)
    if (name === undefined) return undefined
    if (path === 'info/refs') {
      const refs = (git.tagged.get(name) ?? []).map((tag) => `${git.commit}\trefs/tags/${tag}\n`)
      return file(refs.join(''))
    }
    if (path === 'HEAD') return file('ref: refs/heads/main\n')
    if (path === 'objects/info/packs') return file('')
    return await readFile(join(git.gitDir, path)).then(file, () => undefined)
  }
}

function registryResponse(byName: ReadonlyMap<string, DataSetModule>, path: string): FakeSiteResponse | undefined {
  const [namespace, name, system, version, action] = path.split('/').map(decodeURIComponent)
  const module = byName.get(`${namespace}/${name}/${system}`)
  if (module === undefined) return undefined
  if (version === 'versions' && action === undefined) return { body: renderModuleVersionsJson(module) }
  const tag = module.tags.findLast((each) => stripLeadingV(each) === version)
  return tag === undefined || action !== 'download' ? undefined : { body: renderModuleDownloadJson(module, tag) }
}

function file(body: string | Uint8Array): FakeSiteResponse {
  return { body, headers: { 'content-type': 'application/octet-stream' } }
}
