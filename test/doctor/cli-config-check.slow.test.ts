import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLog } from '../../src/base/log.ts'
import { loadConfig } from '../../src/config/load.ts'
import { diagnoseCliConfigFile, loadCliConfigForDoctor } from '../../src/doctor/cli-config-check.ts'
import { diagnoseProviderInstallationBlock } from '../../src/doctor/client-installation.ts'
import type { DoctorContext } from '../../src/doctor/doctor-context.ts'
import { parseCliConfig } from '../../src/terraform/hcl/cli-config/cli-config.ts'
import { HclFileError } from '../../src/terraform/hcl/hcl-file-error.ts'
import { sampleClients } from '../clients.ts'
import { requires } from '../prerequisites.ts'
import { writeFileTree } from '../server/in-house/in-house-fixture.ts'
import { describeWithTestVectors, readJsonTestVector, readTestVector } from '../terraform/protocol/vectors.ts'
import { CLI_CONFIG_TEST_CASES } from './cli-config-cases.ts'

const run = promisify(execFile)
const clients = sampleClients()
requires('terraform', clients.length > 0)

let directory: string
let context: DoctorContext

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-client-file-'))
  const config = await loadConfig({ set: [], cwd: directory, env: {} })
  const log = createLog({ level: 'silent', format: 'json' }, { write: () => undefined })
  context = {
    config,
    log,
    env: {},
    baseUrl: undefined,
    isOffline: true,
    isRunning: false,
    otherUser: undefined,
    providers: [],
    now: () => new Date(),
  }
})
afterAll(() => rm(directory, { recursive: true, force: true }))

async function write(name: string, text: string | Buffer): Promise<string> {
  const file = join(directory, name)
  await writeFile(file, text, { mode: 0o600 })
  return file
}

/** Doctor's findings about the file itself, without those about the mirror that it names. */
async function examine(file: string, env: NodeJS.ProcessEnv = {}) {
  const read = await loadCliConfigForDoctor(file, directory, { ...context, env })
  const findings = await diagnoseCliConfigFile(read, AbortSignal.timeout(30_000))
  const fileFindings = findings.filter(({ check }) => check === 'client file')
  const problems = fileFindings.filter(({ verdict }) => verdict === 'problem').map(({ text }) => text)
  const lines = fileFindings.map(({ verdict, text, remedy }) => `${verdict} ${text}. ${remedy}`)
  return { problems, lines, complaints: lines.filter((line) => !line.startsWith('ok')) }
}

test.for([
  [true, false, 1],
  [true, true, 0],
  [false, false, 0],
] as const)(
  'doctor warns about the uncompressed URL only if a running mirror lacks it (running: %s, setting: %s)',
  async ([isRunning, isOn, count]) => {
    const config = await loadConfig({ set: [`archives.uncompressed=${isOn}`], cwd: directory, env: {} })
    const url = 'https://localhost:8443/providers-uncompressed/'
    const file = await write('uncompressed.rc', `provider_installation {\n network_mirror {\n url = "${url}"\n }\n}\n`)
    const read = await loadCliConfigForDoctor(file, directory, { ...context, config, isRunning })
    const { findings } = 'verdict' in read ? { findings: [read] } : diagnoseProviderInstallationBlock(read)
    expect(findings.filter(({ text }) => text.includes('does not serve uncompressed'))).toHaveLength(count)
  },
)

/** How a real client treats the file at startup, and the line of the error if it reports one. */
async function readWith(program: string, text: string): Promise<{ verdict: string; line: number | undefined }> {
  const file = await write(`${program.replaceAll('/', '-')}.rc`, text)
  const env = { TF_CLI_CONFIG_FILE: file, CHECKPOINT_DISABLE: '1', HOME: directory }
  const { stderr } = await run(program, ['version', '-no-color'], { env, timeout: 60_000 })
  const [parseError, line] = /Error parsing .*?: (?:At (\d+):)?/.exec(stderr.replaceAll(/\n│?/g, ' ')) ?? []
  if (parseError !== undefined) return { verdict: 'ignores', line: line === undefined ? undefined : Number(line) }
  return { verdict: stderr.includes('Error') ? 'complains' : 'accepts', line: undefined }
}

function findFault(read: () => unknown): HclFileError | undefined {
  try {
    read()
    return undefined
  } catch (error) {
    if (error instanceof HclFileError) return error
    throw error
  }
}

describe('CLI configuration syntax', () => {
  test.each(CLI_CONFIG_TEST_CASES)(
    'doctor predicts whether clients accept a CLI configuration $name',
    async ({ text, client, line }) => {
      const file = await write('terraformrc', text)
      const { problems } = await examine(file)
      if (client === 'accepts') expect(problems).toEqual([])
      else expect(problems.join('\n')).toContain(`${file}:${line}: `)
    },
  )

  describe.each(clients)('the real $name', ({ program, product }) => {
    test.each(CLI_CONFIG_TEST_CASES)(
      'treats a CLI configuration $name as expected ($client)',
      async ({ text, client, line }) => {
        const read = await readWith(program, text)
        expect(read.verdict).toBe(client === 'stops' ? 'accepts' : client)
        if (read.line !== undefined) expect(read.line).toBe(line)
      },
    )

    test("fails on the same line as doctor's parser when a CLI configuration is randomly corrupted", async () => {
      const damage = fc.record({
        at: fc.double({ min: 0, max: 1, noNaN: true }),
        removed: fc.nat(3),
        added: fc.constantFrom(
          '',
          '"',
          '{',
          '}',
          '[',
          ']',
          '=',
          ':',
          ',',
          '\n',
          '\\',
          '/',
          '<<E\n',
          '“',
          '1',
          'x',
          '$' + '{',
        ),
      })
      const client = product === 'OpenTofu' ? 'tofu' : 'terraform'
      const anyFile = fc.constantFrom(...CLI_CONFIG_TEST_CASES)
      const property = fc.asyncProperty(anyFile, damage, async ({ text }, { at, removed, added }) => {
        const start = Math.floor(at * text.length)
        const damaged = `${text.slice(0, start)}${added}${text.slice(start + removed)}`
        const { verdict, line } = await readWith(program, damaged)
        const fault = findFault(() => parseCliConfig(damaged, client))
        expect(fault !== undefined).toBe(verdict === 'ignores')
        if (line !== undefined) expect(fault?.line).toBe(line)
      })
      await fc.assert(property, { numRuns: process.env.HEAVY === undefined ? 10 : 40, seed: 1 })
    })
  })
})

test('doctor reports oci_mirror as unknown in a terraformrc, but accepts it in a tofurc', async () => {
  const text = 'provider_installation {\n  oci_mirror { repository_template = "oci.example/providers" }\n}\n'
  const [terraform, tofu] = await Promise.all(
    ['terraformrc', 'tofurc'].map(async (name) => examine(await write(name, text))),
  )
  expect(terraform?.problems.join('\n')).toContain(':2: unknown installation method oci_mirror')
  expect(tofu?.problems.join('\n')).not.toContain('oci_mirror')
})

describe("doctor's check of include and exclude patterns", () => {
  const installation = (include: readonly string[], exclude?: readonly string[]) => {
    const direct = exclude === undefined ? '' : `direct { exclude = ${JSON.stringify(exclude)} }`
    const mirror = `network_mirror { url = "https://localhost:9/providers/" include = ${JSON.stringify(include)} }`
    return `provider_installation {\n${mirror}\n${direct}\n}\n`
  }

  test('requires no direct block if the network mirror includes every provider', async () => {
    expect((await examine(await write('terraformrc', installation(['*/*/*'])))).complaints).toEqual([])
  })

  test('accepts a direct block that excludes everything, unless that leaves providers without a source', async () => {
    expect((await examine(await write('terraformrc', installation([], ['*/*/*'])))).complaints).toEqual([])
    const { complaints } = await examine(await write('terraformrc', installation(['hashicorp/*'], ['*/*/*'])))
    expect(complaints).toEqual([expect.stringContaining('is limited to hashicorp/*')])
  })

  test('finds the one provider among hundreds that the direct block does not exclude', async () => {
    const all = Array.from({ length: 400 }, (_, index) => `registry.terraform.io/team${index % 40}/provider${index}`)
    const same = await examine(await write('terraformrc', installation(all, all)))
    expect(same.complaints).toEqual([])
    const { complaints } = await examine(await write('terraformrc', installation(all, all.slice(1))))
    expect(complaints).toEqual([
      expect.stringMatching(/:3: direct does not exclude .*"registry\.terraform\.io\/team0\/provider0"\] }/),
    ])
  })
})

describeWithTestVectors('client configurations of public projects', () => {
  const { results } = readJsonTestVector('cli-config/REFERENCE-VERDICTS.json') as {
    results: { file: string; messages: string[] }[]
  }

  test.each(results)('doctor finds as many errors in $file as Terraform reports', ({ file, messages }) => {
    const { faults } = parseCliConfig(readTestVector(`cli-config/${file}`), 'terraform')
    const reported = messages.filter((message) => message.startsWith('Invalid provider_installation'))
    expect(faults.map(({ message }) => message)).toHaveLength(reported.length)
  })
})

describe("doctor's check of the directories in a CLI configuration", () => {
  const mirror = 'provider_installation { network_mirror { url = "https://localhost:9/providers/" } }'
  const withMirror = (path: string) => `provider_installation {\n  filesystem_mirror {\n    path = "${path}"\n  }\n}\n`

  test.each([
    [
      'is missing',
      'missing',
      /^warning .*:1: the plugin cache .*\/missing does not exist.*Create it \(mkdir -p .*\/missing\)/m,
    ],
    ['is a file', 'terraformrc', /^problem .*:1: the plugin cache .* is not a directory/m],
    ['is written with ~', '~', /^warning .*:1: the plugin cache ~.*only shells expand it.*Write \$HOME/m],
    ['is relative', 'cache', /^warning .*:1: the plugin cache cache is relative to the directory/m],
  ])('reports a plugin cache that %s', async (_, name, expected) => {
    const path = ['~', 'cache'].includes(name) ? name : join(directory, name)
    const file = await write('terraformrc', `plugin_cache_dir = "${path}"\n${mirror}`)
    expect((await examine(file)).lines.join('\n')).toMatch(expected)
  })

  test('accepts an existing plugin cache whose path is an environment variable', async () => {
    const file = await write('terraformrc', `plugin_cache_dir = "$CACHES"\n${mirror}`)
    expect((await examine(file, { CACHES: directory })).complaints).toEqual([])
  })

  test.each([
    ['is missing', 'none', /^problem .*:3: the filesystem_mirror .*\/none does not exist, so clients fail/m],
    ['is written with a variable', '$HOME/providers', /^problem .*:3: .* is used literally.*Write the absolute path/m],
    ['has no providers', '', /^warning .*:3: .* has no HOST\/NAMESPACE\/TYPE directories/m],
  ])('reports a filesystem mirror that %s', async (_, name, expected) => {
    const file = await write('terraformrc', withMirror(name.startsWith('$') ? name : join(directory, name)))
    expect((await examine(file)).lines.join('\n')).toMatch(expected)
  })

  test('accepts a filesystem mirror that contains a provider', async () => {
    const providers = join(directory, 'providers')
    await mkdir(join(providers, 'registry.terraform.io', 'acme', 'widget'), { recursive: true })
    const file = await write('terraformrc', withMirror(providers))
    expect((await examine(file)).lines.join('\n')).not.toContain(providers)
  })
})

describe("doctor's check of the file type", () => {
  test.each([
    ['UTF-16', Buffer.from('\ufeffprovider_installation {}', 'utf16le'), /UTF-16; save it as UTF-8/],
    ['a web page', Buffer.from('<!DOCTYPE html><html></html>'), /terraformrc:1: /],
    ['an archive', Buffer.from([0x50, 0x4b, 3, 4, 0, 0]), /is not text/],
  ])('reports a CLI configuration that is actually %s', async (_, content, expected) => {
    const { problems } = await examine(await write('terraformrc', content))
    expect(problems.join('\n')).toMatch(expected)
  })
})

describe('a .terraformrc that names no mirror', () => {
  const installation = (method: string) => `provider_installation {\n  ${method}\n}\n`
  const MIRROR = installation('network_mirror { url = "https://localhost:1/providers/" }')
  const NO_MIRROR = [expect.stringContaining('does not point to a mirror')]

  test.each([
    ['is accepted beside a file that does', 'disable_checkpoint = true\n', MIRROR, []],
    ['is a problem beside a file that names none either', '', installation('direct {}'), NO_MIRROR],
    ['is a problem if its own block conflicts with the other file', installation('direct {}'), MIRROR, NO_MIRROR],
  ])('%s', async (_, own, other, problems) => {
    const home = await mkdtemp(join(directory, 'home-'))
    vi.stubEnv('HOME', home)
    onTestFinished(() => void vi.unstubAllEnvs())
    await writeFileTree(home, { '.terraformrc': own, '.terraform.d/terramirror.tfrc': other })
    const file = join(home, '.terraformrc')
    expect((await examine(file)).problems).toEqual(problems)
    // That variable hides the other file.
    expect((await examine(file, { TF_CLI_CONFIG_FILE: file })).problems).toEqual(NO_MIRROR)
  })
})
