import { readdir, readFile } from 'node:fs/promises'

/** The pages that the mirror's own page links to, the most needed first. */
const PAGES: readonly ManualPage[] = [
  { name: 'quick-start.md', title: 'Quick start' },
  { name: 'exec.md', title: 'Run a command through the mirror' },
  { name: 'ci.md', title: 'Use it in CI' },
  { name: 'client-configuration.md', title: 'Client configuration' },
  { name: 'protocols.md', title: 'Protocols' },
  { name: 'modules.md', title: 'Modules' },
  { name: 'troubleshooting.md', title: 'Troubleshooting' },
  { name: 'errors.md', title: 'Errors' },
  { name: 'configuration.md', title: 'Configuration' },
  { name: 'operations.md', title: 'Operations' },
  { name: 'security.md', title: 'Security model' },
  { name: 'limits.md', title: 'Limits' },
]

/** Files outside of `docs/` that the pages link to. */
export const OTHER_FILES = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'config.example.yaml',
  'deploy/config.schema.json',
]

/** Where the content of each former page is now. Links to the former page keep working. */
const RENAMED: Readonly<Record<string, string>> = {
  'docs/README.md': 'README.md',
  'docs/browsing.md': 'docs/console.md#catalog-and-manual',
  'docs/git-hosts.md': 'docs/git.md#git-hosts',
  'docs/git-sandbox.md': 'docs/security.md#git-sandbox',
  'docs/image.md': 'docs/install.md#container-image',
  'docs/offline-package.md': 'docs/install.md#offline-package',
  'docs/prefetch.md': 'docs/warming.md#prefetching',
  'docs/provider-registry-door.md': 'docs/protocols.md',
  'docs/releasing.md': 'CONTRIBUTING.md#releasing',
  'docs/adr/0003-own-version-order.md': 'docs/adr/0003-versions-by-semver.md',
  'docs/adr/0010-hcl-by-tree-sitter.md': 'docs/adr/0010-own-hcl-reader.md',
}

export interface ManualPage {
  readonly name: string
  readonly title: string
}

/** The documentation that is installed with the program. */
export class Manual {
  readonly #root: URL
  /** All files, including those that only other pages link to. */
  readonly paths: readonly string[]
  /** The pages that are installed. */
  readonly pages: readonly ManualPage[]

  private constructor(root: URL, paths: readonly string[]) {
    this.#root = root
    this.paths = paths
    this.pages = PAGES.filter(({ name }) => paths.includes(`docs/${name}`))
  }

  /** Lists `docs/` below `root`, which ends with `/`. Without that directory there are no pages. */
  static async open(root: URL): Promise<Manual> {
    const present = await readdir(new URL('docs/', root), { recursive: true }).catch((): string[] => [])
    const pages = present.filter((name) => /\.(?:md|png|svg)$/.test(name)).map((name) => `docs/${name}`)
    return new Manual(root, [...OTHER_FILES, ...pages])
  }

  /** Reads a file by its path below the root, such as `docs/limits.md`. Undefined unless it belongs to the documentation. */
  async read(path: string): Promise<Buffer<ArrayBuffer> | undefined> {
    const [current = ''] = currentPath(path).split('#')
    if (!this.paths.includes(current)) return undefined
    return readFile(new URL(current, this.#root)).catch(() => undefined)
  }
}

/** The path that a page has today. For a page that became a section of another, it ends with `#` and that section. */
export function currentPath(path: string): string {
  return RENAMED[path] ?? path
}
