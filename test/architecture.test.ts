import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'

const ROOT = fileURLToPath(new URL('..', import.meta.url))

/** The layers of `src/`, from the top down. A part imports only from lower layers, never from its own. */
const LAYERS = [
  ['terramirror.ts'],
  ['main.ts'],
  ['cli'],
  ['doctor', 'gateway', 'client'],
  ['server'],
  ['ui'],
  ['admin'],
  ['http'],
  ['access', 'metrics', 'fleet'],
  ['in-house'],
  ['operations', 'config', 'tls'],
  ['mirror'],
  ['cache'],
  ['upstream', 'store', 'verify', 'policy', 'hcl'],
  ['admin/schema'],
  ['protocol', 'log.ts'],
  ['concurrency', 'runtime'],
  ['errors.ts'],
]

const BASICS = /^(errors|log|concurrency|runtime)\b/
/** The parts of `server/` that start nothing. */
const PASSIVE_SERVER =
  /^server\/(origin-upstreams|bucket-location|issuers|policies|admin-token|health-check|malformed-requests)\./
/** `publish` reads a module as the mirror would. */
const MODULE_UNPACKING = /^upstream\/module-source\/(tree-layout|archive\/unpack)\./
const UPSTREAM_INTERFACES = /^upstream\/(provider-upstream|module-upstream|repository-copies)\./

/** What the order of the layers cannot express: no file that matches `from` imports a file for which `denies` is true. */
const BOUNDARIES: readonly { promise: string; from: RegExp; denies: (target: string) => boolean }[] = [
  {
    promise: 'use cases see only the interfaces of upstream and store',
    from: /^(cache|mirror|operations|fleet)\//,
    denies: (to) => to.startsWith('store/disk/') || (to.startsWith('upstream/') && !UPSTREAM_INTERFACES.test(to)),
  },
  {
    promise: 'only a fleet knows the bucket',
    from: /^(cache|mirror|operations|http|admin)\//,
    denies: (to) => /^(fleet|store\/bucket)\//.test(to),
  },
  {
    promise: 'routes and pages reach origins, storage and configuration only through use cases',
    from: /^(http|admin|ui)\//,
    denies: (to) => /^(upstream|verify|policy|config|hcl|tls|access\/(?!gate)|store\/(?!blob-store|journal))/.test(to),
  },
  {
    promise: 'commands do not load the server',
    from: /^cli\//,
    denies: (to) =>
      !BASICS.test(to) &&
      !MODULE_UNPACKING.test(to) &&
      !/^(protocol|config|hcl|client|admin\/schema|doctor\/(examination|finding)|gateway\/gateway)\b/.test(to),
  },
  {
    promise: 'doctor starts no part of the server',
    from: /^doctor\//,
    denies: (to) => /^(server|admin|ui|http|metrics|fleet|operations|mirror)\//.test(to) && !PASSIVE_SERVER.test(to),
  },
  {
    promise: 'store, tls and gateway know nothing of Terraform',
    from: /^(store|tls|gateway)\//,
    denies: (to) => !BASICS.test(to) && !to.startsWith('tls/'),
  },
  {
    promise: 'config and hcl only parse',
    from: /^(config|hcl)\//,
    denies: (to) => !BASICS.test(to) && !to.startsWith('protocol/'),
  },
]

const partOf = (file: string): string => file.match(/^admin\/schema|^[^/]+/)?.[0] ?? ''
const layerOf = (file: string): number => LAYERS.findIndex((parts) => parts.includes(partOf(file)))

const files = globSync('**/*.ts', { cwd: join(ROOT, 'src') })
/** Static, dynamic and type imports from one part to another. */
const imports = files
  .flatMap((from) => {
    const found = readFileSync(join(ROOT, 'src', from), 'utf8').matchAll(/\b(?:from |import\s*\(?\s*)'(\.[^']+\.ts)'/g)
    return [...found].map(([, specifier = '']) => ({ from, to: join(dirname(from), specifier) }))
  })
  .filter(({ from, to }) => partOf(from) !== partOf(to))

describe('layers', () => {
  it('name every part of src, and nothing else', () => {
    expect(LAYERS.flat().sort()).toEqual([...new Set(files.map(partOf))].sort())
  })

  it('are drawn in docs/architecture.md', () => {
    const [, picture = ''] =
      /## Layers.*?```\n(.*?)\n```/s.exec(readFileSync(join(ROOT, 'docs/architecture.md'), 'utf8')) ?? []
    expect(picture.split('\n').map((line) => line.replace(/ {3,}.*/, '').split('  '))).toEqual(LAYERS)
  })

  it('import only downward', () => {
    expect(imports).toContainEqual({ from: 'terramirror.ts', to: 'main.ts' })
    expect(imports.filter(({ from, to }) => layerOf(to) <= layerOf(from))).toEqual([])
  })

  it.each(BOUNDARIES)('$promise', (boundary) => {
    expect(imports.filter(({ from, to }) => boundary.from.test(from) && boundary.denies(to))).toEqual([])
  })
})

describe('dependencies', () => {
  const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as Record<string, unknown>
  const page = readFileSync(join(ROOT, 'docs', 'dependencies.md'), 'utf8')
  const names = ['dependencies', 'optionalDependencies', 'devDependencies'].flatMap((kind) =>
    Object.keys(manifest[kind] ?? {}).map((name) => ({ kind, name })),
  )

  it.each(names)('$name ($kind) has its reason in docs/dependencies.md', ({ name }) => {
    const types = name.startsWith('@types/') && page.includes('`@types/*`')
    expect(types || new RegExp(`(^|[\\s|])${name}(?=[\\s,|(]|$)`, 'm').test(page)).toBe(true)
  })

  it('the page names no package that is gone', () => {
    const rows = [...page.matchAll(/^\| (?!package|---)([^|]+)\|/gm)].flatMap(([, cell = '']) => cell.split(','))
    const listed = rows.map((name) => name.replace(/\(.*\)/, '').trim())
    expect(names.map(({ name }) => name)).toEqual(expect.arrayContaining(listed))
    expect(listed.length).toBeGreaterThan(15)
  })
})
