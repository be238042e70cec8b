import { hash } from 'node:crypto'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { findPrograms } from '../../../clients.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { getMirrorIpUrl, recommendedCliConfig } from '../../../fixtures/module-client.ts'
import { createWorkspace } from '../../../fixtures/terraform-cli.ts'
import { writeFileTree } from '../../../server/in-house/in-house-fixture.ts'
import { type Release, STACK } from './releases.ts'
import type { Root } from './scenario.ts'

type InstalledItem = Release & { readonly content: string }

export interface Installation {
  /** The client's output, if it failed. */
  readonly error: string | undefined
  readonly items: readonly InstalledItem[]
}

/** Runs `init` in a fresh checkout of the root. */
export async function install(mirror: TestMirror, client: string, root: Root): Promise<Installation> {
  await using workspace = await createWorkspace({
    providers: {},
    program: findPrograms(client).at(-1) ?? client,
    cliConfig: recommendedCliConfig(getMirrorIpUrl(mirror)),
    caPem: mirror.caPem,
    // The system's certificates and git's sample hooks would only cost time.
    env: { ...(await gitClientEnv(mirror, mirror.directory)), GIT_SSL_CAPATH: mirror.dataDir, GIT_TEMPLATE_DIR: '' },
  })
  const directory = join(await writeFileTree(workspace.dir, root.files), root.path)
  const { code, output } = await workspace.run([`-chdir=${directory}`, 'init'])
  return { error: code === 0 ? undefined : output, items: [...readProviders(directory), ...readModules(directory)] }
}

function readProviders(directory: string): InstalledItem[] {
  const cwd = join(directory, '.terraform/providers')
  const programs = globSync('**/terraform-provider-*', { cwd }).sort()
  return programs.map((path) => {
    const [host, namespace, type, version = ''] = path.split('/')
    return { address: `${host}/${namespace}/${type}`, version, content: hash('sha256', readFileSync(join(cwd, path))) }
  })
}

function readModules(directory: string): InstalledItem[] {
  const manifest = join(directory, '.terraform/modules/modules.json')
  if (!existsSync(manifest)) return []
  const modules: { Key: string; Source: string; Version?: string; Dir: string }[] = JSON.parse(
    readFileSync(manifest, 'utf8'),
  ).Modules
  return modules
    .sort((a, b) => a.Key.localeCompare(b.Key))
    .map(({ Source, Version, Dir }) => ({
      address: Source.startsWith(STACK) ? STACK : Source,
      version: Version ?? Source.split('?ref=')[1] ?? '',
      content: readFileSync(join(directory, Dir, 'main.tf'), 'utf8'),
    }))
}
