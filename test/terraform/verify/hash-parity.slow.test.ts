import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { PackageHasher } from '../../../src/terraform/verify/h1-worker.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  type TerraformWorkspace,
  terraformAvailable,
} from '../../fixtures/terraform-cli.ts'
import {
  makeUnusualZips,
  makeZipWithManyFiles,
  UNUSUAL_ZIP_PROVIDER_TYPE,
  type UnusualZipCase,
} from './unusual-zips.ts'
import { hasTestVectors, readTestVectorBytes } from './vectors.ts'
import { createScratchDirectory, type ScratchDirectory } from './zip-fixture.ts'

const HOST = 'registry.example.test'
const REAL = ['nodir', 'withdir', 'emptydir', 'order']

interface PackedProvider extends UnusualZipCase {
  /** The type of the provider that it is a package of. */
  readonly type: string
}

const odd = (await makeUnusualZips()).map((zip): PackedProvider => ({ ...zip, type: UNUSUAL_ZIP_PROVIDER_TYPE }))
const real = (hasTestVectors ? REAL : []).map((type): PackedProvider => {
  const path = `archives/provider-zip/terraform-provider-${type}_1.0.0_linux_amd64.zip`
  return { name: `the contents of ${path}`, type, bytes: readTestVectorBytes(path), client: 'unpacks' }
})
const many: PackedProvider = { ...makeZipWithManyFiles(), type: UNUSUAL_ZIP_PROVIDER_TYPE }
const quick = [...odd, ...real]
// The client needs almost a minute for `many`, so it runs only in `npm run test:large`.
const cases = process.env.HEAVY === undefined ? quick : [...quick, many]

function sourceOf(each: PackedProvider): string {
  return `${HOST}/case-${cases.indexOf(each)}/${each.type}`
}

function titleOf({ client, name, noHash }: UnusualZipCase): string {
  if (client === 'refuses') return `terraform rejects a zip with ${name}`
  return `a zip with ${name} ${noHash === undefined ? 'gets the same h1 hash as in terraform' : 'gets no h1 hash, with a reason'}`
}

describe.skipIf(terraformAvailable() === undefined)('h1 hashes compared with the real terraform', () => {
  const hasher = new PackageHasher()
  let directory: ScratchDirectory
  let initOutput: string
  let lock: string

  /** A workspace that installs these providers from the zips in the directory. */
  function workspaceFor(providers: readonly PackedProvider[]): Promise<TerraformWorkspace> {
    return createWorkspace({
      providers: Object.fromEntries(providers.map((each, i) => [`provider-${i}`, { source: sourceOf(each) }])),
      cliConfig: `provider_installation {\n  filesystem_mirror {\n    path = ${JSON.stringify(directory.path)}\n  }\n}\n`,
    })
  }

  function pathOf(each: PackedProvider): string {
    return join(directory.path, sourceOf(each), `terraform-provider-${each.type}_1.0.0_${CURRENT_PLATFORM}.zip`)
  }

  beforeAll(async () => {
    directory = await createScratchDirectory()
    for (const each of cases) {
      await mkdir(dirname(pathOf(each)), { recursive: true })
      await writeFile(pathOf(each), each.bytes)
    }
    // `init` continues after a rejected package, but `providers lock` writes a lock file only if it rejects none.
    await using all = await workspaceFor(quick)
    initOutput = (await all.run(['init'])).output
    await using locked = await workspaceFor(cases.filter(({ client }) => client === 'unpacks'))
    const run = await locked.run(['providers', 'lock', `-fs-mirror=${directory.path}`], { timeoutMs: 280_000 })
    expect(run.code, initOutput + run.output).toBe(0)
    lock = await locked.lockFile()
  }, 300_000)

  afterAll(async () => {
    await hasher[Symbol.asyncDispose]()
    await directory?.[Symbol.asyncDispose]()
  })

  it.each(cases.map((each) => [titleOf(each), each] as const))(
    '%s',
    async (_, each) => {
      expect(initOutput.includes(`Error while installing ${sourceOf(each)} `), initOutput).toBe(
        each.client === 'refuses',
      )
      const { hashes, reason } = await hasher.hash(pathOf(each))
      if (each.noHash !== undefined) {
        expect({ hashes, reason }).toEqual({ hashes: [], reason: expect.stringContaining(`no h1: `) })
        expect(reason).toContain(each.noHash)
      } else if (each.client === 'unpacks') {
        const block = lock.slice(lock.indexOf(`"${sourceOf(each)}"`))
        const [h1] = /h1:[^"]+/.exec(block) ?? []
        // The last one is over files only, which is what the client hashes after it unpacked them.
        expect(hashes.at(-1)).toBe(h1)
      }
    },
    // Hashing runs with a low CPU priority.
    600_000,
  )
})
