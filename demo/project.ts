import { hash } from 'node:crypto'
import { mkdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { computeH1 } from '../test/fixtures/origin/provider-archive.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import type { PublishedItem } from './origin-process.ts'
import { globSorted } from './paths.ts'

/** A directory with a Terraform configuration, and what `init` installed there. */
export class DemoProject {
  /** The name of the directory. */
  readonly name: string
  /** The configuration requires each of these, or a newer version. */
  readonly items: readonly PublishedItem[]
  readonly #path: string

  private constructor(path: string, name: string, items: readonly PublishedItem[]) {
    this.#path = path
    this.name = name
    this.items = items
  }

  static async create(parent: string, name: string, items: readonly PublishedItem[]): Promise<DemoProject> {
    const path = join(parent, name)
    await mkdir(path)
    await writeFile(join(path, 'main.tf'), items.map(formatRequirement).join('\n'))
    return new DemoProject(path, name, items)
  }

  /** Where clients unpack an item. */
  installPath(item: PublishedItem): string {
    const { kind, source, version } = item
    if (kind === 'module') return join(this.#path, '.terraform/modules', localName(item))
    return join(this.#path, '.terraform/providers', source, version, CURRENT_PLATFORM)
  }

  /** The `h1:` hash of the item's installed files. Undefined if there are none. */
  async hashInstalled(item: PublishedItem): Promise<string | undefined> {
    const directory = this.installPath(item)
    const digests: [string, string][] = []
    for (const name of await globSorted('**', directory)) {
      const file = join(directory, name)
      if ((await stat(file)).isFile()) digests.push([name, hash('sha256', await readFile(file))])
    }
    return digests.length === 0 ? undefined : computeH1(digests)
  }
}

function formatRequirement(item: PublishedItem): string {
  const [source, version] = [`source = "${item.source}"`, `version = ">= ${item.version}"`]
  if (item.kind === 'module') return `module "${localName(item)}" {\n  ${source}\n  ${version}\n}\n`
  return `terraform {\n  required_providers {\n    ${localName(item)} = { ${source}, ${version} }\n  }\n}\n`
}

function localName({ name }: PublishedItem): string {
  return name.split('/')[1] ?? name
}
