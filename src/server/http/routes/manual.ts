import { readdir, readFile } from 'node:fs/promises'

/** The pages that the mirror's own page links to, the most needed first. */
const PAGES: readonly ManualPage[] = [
  { name: 'laptop.md', title: 'Connect your laptop' },
  { name: 'ci.md', title: 'Use it in CI' },
  { name: 'client-configuration.md', title: 'Use it as a network mirror' },
  { name: 'other-tools.md', title: 'Terragrunt, scanners and other tools' },
  { name: 'in-house.md', title: 'Publish your own providers and modules' },
  { name: 'troubleshooting.md', title: 'Troubleshooting' },
]

/** Files outside of `docs/` that the pages link to. */
export const EXTRA_MANUAL_FILES = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'config.example.yaml',
  'deploy/config.schema.json',
]

/** Where the content of each former page is now. Links to the former page keep working. */
const RENAMED: Readonly<Record<string, string>> = {
  'docs/architecture.md': 'docs/internals/architecture.md',
  'docs/browsing.md': 'docs/console.md#catalog-and-manual',
  'docs/client-behavior.md': 'docs/internals/client-behavior.md',
  'docs/compatibility.md': 'docs/limits.md#tested-with',
  'docs/dependencies.md': 'docs/internals/dependencies.md',
  'docs/doctor.md': 'docs/troubleshooting.md#doctor',
  'docs/errors.md': 'docs/troubleshooting.md#error-codes',
  'docs/fleet.md': 'docs/high-availability.md',
  'docs/gateway.md': 'docs/kubernetes.md#the-built-in-gateway',
  'docs/git.md': 'docs/origins.md#git-repositories',
  'docs/git-hosts.md': 'docs/origins.md#git-hosts',
  'docs/git-sandbox.md': 'docs/security.md#git-sandbox',
  'docs/glossary.md': 'docs/internals/README.md#terms-in-the-source',
  'docs/image.md': 'docs/install.md#container-image',
  'docs/internals/': 'docs/internals/README.md',
  'docs/lock.md': 'docs/laptop.md#complete-lock-files-for-several-platforms',
  'docs/login.md': 'docs/laptop.md#2-sign-in',
  'docs/modules.md': 'docs/origins.md#registry-modules',
  'docs/offline-package.md': 'docs/install.md#offline-package',
  'docs/performance.md': 'docs/comparison.md#performance',
  'docs/performance-figures.md': 'docs/internals/performance-figures.md',
  'docs/prefetch.md': 'docs/warming.md#prefetch-new-versions',
  'docs/programs.md': 'docs/origins.md#programs',
  'docs/protocols.md': 'docs/internals/protocols.md',
  'docs/provider-registry-door.md': 'docs/internals/protocols.md',
  'docs/releasing.md': 'docs/internals/releasing.md',
  'docs/adr/': 'docs/internals/adr/README.md',
  'docs/adr/0003-own-version-order.md': 'docs/internals/adr/0003-versions-by-semver.md',
  'docs/adr/0010-hcl-by-tree-sitter.md': 'docs/internals/adr/0010-own-hcl-reader.md',
}

export interface ManualPage {
  readonly name: string
  readonly title: string
}

/** The documentation that is installed with the program. */
export class InstalledManual {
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
  static async open(root: URL): Promise<InstalledManual> {
    const present = await readdir(new URL('docs/', root), { recursive: true }).catch((): string[] => [])
    const pages = present.filter((name) => /\.(?:md|png|svg)$/.test(name)).map((name) => `docs/${name}`)
    return new InstalledManual(root, [...EXTRA_MANUAL_FILES, ...pages])
  }

  /** Reads a file by its path below the root, such as `docs/limits.md`. Undefined if it is not in the manual. */
  async read(path: string): Promise<Buffer<ArrayBuffer> | undefined> {
    const [current = ''] = resolveMovedManualPage(path).split('#')
    if (!this.paths.includes(current)) return undefined
    return readFile(new URL(current, this.#root)).catch(() => undefined)
  }
}

/** The path that a page has today. For a page that became a section of another, it ends with `#` and that section. */
export function resolveMovedManualPage(path: string): string {
  return RENAMED[path] ?? path.replace(/^docs\/adr\//, 'docs/internals/adr/')
}
