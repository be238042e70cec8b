import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type Client, sampleClients } from '../../../clients.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, providerAndModuleHostBlock } from '../../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { CURRENT_PLATFORM, createWorkspace } from '../../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { createSeededRandom, type SeededRandom } from '../../chaos/random.ts'
import { AirGapTestbed, formatProviderRequirement } from '../transfers/air-gap.ts'

const { HEAVY, SEED } = process.env
const WEEKS = HEAVY ? 6 : 4
/** With this seed, every range and ref last changes in a middle week, so a loss leaves an older state to install. */
const SHORT_RUN_SEED = 279
const DEFAULT_SEEDS = HEAVY ? [1, 2, 3] : [SHORT_RUN_SEED]
const SEEDS = SEED ? [Number(SEED)] : DEFAULT_SEEDS
const FAILED = 'failed'

const airGap = new AirGapTestbed()

/** A root module with one dependency. */
interface Root {
  /** Publishes the dependency's version `1.WEEK.0`, and returns the root's `main.tf`. */
  release(week: number): Promise<string>
  /** Every export has its dependency. */
  readonly followsRef?: boolean
  /** The client prints what the mirror says. */
  readonly showsCause?: boolean
}

const callModule = (source: string, version?: string) =>
  formatModuleCalls({ m: { source, ...(version && { version }) } })

/** `prefix` keeps the names of each run apart. */
async function createRoots(prefix: string): Promise<Record<string, Root>> {
  const { testbed } = airGap
  const provider = (name: string, isExact: boolean): Root => ({
    showsCause: true,
    async release(week) {
      const version = `1.${week}.0`
      await testbed.origin.publish({ provider: `acme/${prefix}${name}`, version, platforms: [CURRENT_PLATFORM] })
      return formatProviderRequirement(prefix + name, isExact ? version : '~> 1.0')
    },
  })
  const module: Root = {
    showsCause: true,
    async release(week) {
      publishModuleFiles(testbed.origin, `acme/${prefix}/aws`, `1.${week}.0`, { 'main.tf': `# ${week}` })
      return callModule(`${REGISTRY_HOST}/acme/${prefix}/aws`, '~> 1.0')
    },
  }
  const repository = async (name: string, queryOf: (week: number) => string): Promise<Root> => {
    const published = await testbed.publish(prefix + name)
    return {
      followsRef: queryOf(1) === queryOf(2),
      async release(week) {
        await published.commit({ 'main.tf': `# ${week}` }, { tag: `v2.${week}.0` })
        published.git('tag', '--force', 'v2')
        published.git('branch', '--force', 'live')
        return callModule(`git::https://${REGISTRY_HOST}/git/acme/${prefix}${name}.git${queryOf(week)}`)
      },
    }
  }
  return {
    'provider range': provider('range', false),
    'exact provider': provider('exact', true),
    'module range': module,
    'release tag': await repository('tag', (week) => `?ref=v2.${week}.0`),
    'moving tag': await repository('moving', () => '?ref=v2'),
    branch: await repository('branch', () => '?ref=live'),
    'no ref': await repository('head', () => ''),
  }
}

async function startSidecar(files: readonly string[]): Promise<TestMirror> {
  const seed = airGap.testbed.newPath()
  await mkdir(seed)
  for (const [week, file] of files.entries()) await symlink(file, join(seed, `${week}.tar`))
  return await airGap.testbed.start({ seed, seedInPlace: true })
}

async function init({ program }: Client, sidecar: TestMirror, text: string) {
  const [cliConfig, env] = [
    providerAndModuleHostBlock(sidecar.url),
    await gitClientEnv(sidecar, airGap.testbed.directory.path),
  ]
  await using workspace = await createWorkspace({ program, providers: {}, cliConfig, caPem: sidecar.caPem, env })
  await writeFile(join(workspace.dir, 'main.tf'), text)
  const { code, output } = await workspace.run(['init'])
  if (code !== 0) return { installed: FAILED, output: output.replaceAll(/\s+/g, ' ') }
  const [provider] = await workspace.installed()
  return {
    installed: provider ?? (await readFile(join(workspace.dir, '.terraform/modules/m/main.tf'), 'utf8')),
    output,
  }
}

/** Returns the files, and each root's last `main.tf` with the week in which its dependency changed. */
async function exportWeeks(set: string, roots: Record<string, Root>, random: SeededRandom) {
  const latest = new Map<string, Root & { text: string; week: number }>()
  const files: string[] = []
  for (let week = 0; week < WEEKS; week++) {
    const probability = week === WEEKS - 1 ? 0.15 : 0.5
    for (const [name, root] of Object.entries(roots))
      if (week === 0 || random.chance(probability)) latest.set(name, { ...root, text: await root.release(week), week })
    airGap.testbed.expire(600_000)
    const texts = Object.fromEntries(Array.from(latest, ([name, { text }]) => [`${name}/main.tf`, text]))
    await airGap.pin(set, await airGap.write(texts), '--platform', CURRENT_PLATFORM)
    const after = files.slice(-1).flatMap((file) => ['--after', file])
    files.push(await airGap.export('--pins', set, '--strict', ...after))
  }
  return { files, latest }
}

test.runIf(hasPrograms('git', 'terraform', 'tofu')).each(SEEDS)(
  'without any one export but the newest, a root installs what it would with the whole chain, or fails if it needs that file (SEED=%i)',
  async (seed) => {
    const random = createSeededRandom(seed)
    const { files, latest } = await exportWeeks(`run${seed}`, await createRoots(`run${seed}`), random)
    const clients = sampleClients()

    await using whole = await startSidecar(files)
    const expected = new Map<string, string>()
    for (const [name, { text, week }] of latest) {
      const { installed, output } = await init(random.pick(clients), whole, text)
      expect(installed, `${name}: ${output}`).toMatch(new RegExp(`^# ${week}$|/1\\.${week}\\.0/`))
      expected.set(name, installed)
    }

    const causes: string[] = []
    for (let lost = 0; lost < WEEKS - 1; lost++) {
      await using sidecar = await startSidecar(files.toSpliced(lost, 1))
      const jobs = [...latest].flatMap(([name, root]) => {
        const mayFail = root.week === lost && !root.followsRef
        const allowed = mayFail ? [expected.get(name), FAILED] : [expected.get(name)]
        return (mayFail ? clients : [random.pick(clients)]).map((client) => ({ ...root, name, client, allowed }))
      })
      for (const { name, text, client, allowed, showsCause } of jobs) {
        const { installed, output } = await init(client, sidecar, text)
        expect(allowed, `${client.name}, ${name}, without week ${lost}: ${output}`).toContain(installed)
        if (installed === FAILED && showsCause) causes.push(output)
      }
    }
    for (const output of causes) expect(output).toContain('restore that file, or ban the version')
    if (SEED === undefined) expect(causes).not.toEqual([])
  },
  600_000,
)
