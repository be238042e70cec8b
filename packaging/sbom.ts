import { getLockedNpmPackage, getNpmPackageName, type LockedNpmPackage, readNpmLockFile } from './lock-file.ts'

/** The application that an SBOM describes. */
export interface SbomSubject {
  readonly name: string
  readonly version: string
  readonly license: string
  /** Names of the packages that are installed with it. */
  readonly dependencies: Readonly<Record<string, string>>
  /** Names of the packages that it is built with. Some of them are bundled. */
  readonly devDependencies: Readonly<Record<string, string>>
}

/**
 * A software bill of materials (CycloneDX 1.5) of exactly these packages, from the lock file. `npm sbom` lists all
 * installed packages, which are more, and omits those that a development tool also needs. The result has no timestamp
 * or serial number, so that builds are reproducible.
 */
export function createSbom(subject: SbomSubject, packages: readonly string[]): string {
  const own = `${subject.name}@${subject.version}`
  const component = { type: 'application', name: subject.name, version: subject.version }
  const document = {
    $schema: 'http://cyclonedx.org/schema/bom-1.5.schema.json',
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: {
      component: { 'bom-ref': own, ...component, licenses: formatLicenses(subject), purl: `pkg:npm/${own}` },
    },
    components: packages.map((directory) => describe(directory)),
    dependencies: [
      { ref: own, dependsOn: resolveAll('', { ...subject.dependencies, ...subject.devDependencies }, packages) },
      ...packages.map((directory) => ({
        ref: formatBomRef(directory),
        dependsOn: resolveAll(directory, getLockedNpmPackage(directory).dependencies ?? {}, packages),
      })),
    ],
  }
  return `${JSON.stringify(document, null, 2)}\n`
}

function describe(directory: string) {
  const locked = getLockedNpmPackage(directory)
  const name = getNpmPackageName(directory)
  const isNode = name.startsWith('node-linux-')
  return {
    'bom-ref': formatBomRef(directory),
    type: isNode ? 'platform' : 'library',
    name,
    version: locked.version,
    ...(isNode ? { cpe: `cpe:2.3:a:nodejs:node.js:${locked.version}:*:*:*:*:*:*:*` } : {}),
    purl: `pkg:npm/${name.replace('@', '%40')}@${locked.version}`,
    licenses: formatLicenses(locked),
    hashes: [{ alg: 'SHA-512', content: getSha512(locked) }],
  }
}

function formatLicenses({ license }: { readonly license?: string }) {
  if (license === undefined) return []
  return [/^[\w.+-]+$/.test(license) ? { license: { id: license } } : { expression: license }]
}

function getSha512({ integrity }: LockedNpmPackage): string {
  const [, base64 = ''] = /^sha512-(\S+)/.exec(integrity) ?? []
  return Buffer.from(base64, 'base64').toString('hex')
}

function formatBomRef(directory: string): string {
  return `${getNpmPackageName(directory)}@${getLockedNpmPackage(directory).version}`
}

/** Resolves dependencies as Node.js does, nearest `node_modules` first, and keeps those that are in `packages`. */
function resolveAll(
  from: string,
  dependencies: Readonly<Record<string, string>>,
  packages: readonly string[],
): string[] {
  const locked = readNpmLockFile()
  return Object.keys(dependencies).flatMap((name) => {
    for (let ancestor = from; ; ancestor = ancestor.slice(0, Math.max(0, ancestor.lastIndexOf('/node_modules/')))) {
      const directory = ancestor === '' ? `node_modules/${name}` : `${ancestor}/node_modules/${name}`
      if (locked[directory] !== undefined) return packages.includes(directory) ? [formatBomRef(directory)] : []
      if (ancestor === '') return []
    }
  })
}
