import { globSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { readShippedPaths } from '../src/base/runtime/shipped-paths.ts'

const ROOT = new URL('..', import.meta.url)

/** What a build reads besides the TypeScript sources. */
const BUILD_INPUTS = [
  ...['package.json', 'package-lock.json', 'packaging/files/*.licence.txt', 'packaging/files/GPL-3.0.txt'],
  ...['packaging/files/image-config.yaml', 'packaging/files/install.sh', 'packaging/files/terramirror'],
]

/** The shipped files that are in the repository, which are all but the bundle. */
export function listShippedSourceFiles(): string[] {
  return readShippedPaths(ROOT).filter((path) => !path.startsWith('dist/'))
}

/** Copies those of the shipped files that exist below `prefix`. The guides tell users to remove some manifests. */
export async function copyShippedFiles(source: string, target: string, prefix = ''): Promise<void> {
  const paths = listShippedSourceFiles().filter((path) => path.startsWith(prefix))
  for (const path of globSync(paths, { cwd: source })) await cp(join(source, path), join(target, path))
}

/** The text of `.dockerignore`. */
export function renderDockerignore(): string {
  // Users write their own settings into the manifests, and then build the image in the same clone.
  const isManifest = (path: string) => path.startsWith('deploy/') && path !== 'deploy/config.schema.json'
  const shipped = listShippedSourceFiles().filter((path) => !isManifest(path))
  // Buildah and Docker's legacy builder enter an excluded directory only if an exception spells out its path.
  const directories = new Set(globSync('{packaging,src}/**/*.ts', { cwd: ROOT }).map(dirname))
  const sources = [...directories].map((directory) => `${directory.replaceAll('\\', '/')}/*.ts`)
  const exceptions = [...BUILD_INPUTS, ...shipped, ...sources].sort().map((path) => `!${path}\n`)
  const header = '# Written by "npm run docs". Only these files reach a builder, so local secrets and data never do.'
  return `${header}\n*\n${exceptions.join('')}`
}
