import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { zipSync } from 'fflate'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { findPrograms } from '../clients.ts'
import { getPodTemplate, hasHelm, renderChart } from '../deploy/helm.ts'
import { freePorts } from '../fixtures/free-port.ts'
import { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { bufferBody } from '../fixtures/origin/reply.ts'
import { terraformAvailable } from '../fixtures/terraform-cli.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { hasPrograms } from '../prerequisites.ts'
import { FakeCiRunner } from '../server/access/fake-ci-runner.ts'
import { TestJwtSigningKey } from '../server/access/issuer.ts'
import { startS3Server, TEST_AWS_ENV, TEST_BUCKET_NAME } from '../server/fleet/s3-server.ts'
import { copyProgramWithSmallNode } from '../server/installer/small-node.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

const REGISTRIES = ['registry.terraform.io', 'registry.opentofu.org'] as const
const ACTION = join(import.meta.dirname, '../../action/main.ts')
const INITIALIZED = 'has been successfully initialized'
const TIMEOUT_MS = 240_000
const PROVIDER =
  'terraform {\n  required_providers {\n    null = { source = "registry.terraform.io/hashicorp/null" }\n  }\n}\n'
const MODULES = `
module "from_registry" {
  source  = "registry.terraform.io/acme/vpc/aws"
  version = "1.0.0"
}
module "from_git" {
  source = "git::https://github.com/acme/net.git?ref=v1.0.0"
}
`

const key = new TestJwtSigningKey('RS256')
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let directory: string
let runner: FakeCiRunner
let issuer: string
let ref = 'refs/heads/main'
let program: readonly [string, string]

const server = (name: string) => SimulatedUserMachine.create(join(directory, name), TEST_AWS_ENV, program)
/** A machine whose proxy lets it reach nothing but localhost. */
const client = (name: string) => SimulatedUserMachine.create(join(directory, name), runner.env)

/**
 * Writes a guide's `config.yaml` with free loopback ports, and the test origin instead of the Internet. Returns a
 * function that puts those ports into a script.
 */
async function configure(machine: SimulatedUserMachine, yaml: string): Promise<(script: string) => string> {
  const [port, adminPort] = await freePorts(2)
  const config = parse(yaml)
  config.publicUrl = `https://localhost:${port}/`
  config.listen = { ...config.listen, host: '127.0.0.1', port }
  config.admin = { listen: { port: adminPort } }
  if (config.mode !== 'sealed') {
    const { address } = origin
    config.upstream = { caFile: join(directory, 'origin', 'ca.pem') }
    config.origins = { ...config.origins, ...Object.fromEntries(REGISTRIES.map((host) => [host, { address }])) }
    for (const identity of config.auth?.identities ?? []) identity.address = address
    if (config.git) Object.assign(config.git['github.com'], { address, url: 'https://github.com/git/' })
  }
  await machine.write('config.yaml', stringify(config))
  return (script) =>
    script.replaceAll(/\w+\.example\.com:(844[34])/g, (_, old) => `localhost:${old === '8443' ? port : adminPort}`)
}

/** Makes the machine's command look installed. The script then replaces it, instead of writing to /usr/local/bin. */
async function keepInstallsIn(machine: SimulatedUserMachine): Promise<void> {
  await mkdir(join(machine.home, 'bin/.terramirror'))
}

function copy(path: string, from: SimulatedUserMachine, to: SimulatedUserMachine): Promise<void> {
  return cp(join(from.home, path), join(to.home, basename(path)))
}

describe.runIf(terraformAvailable() && findGitHttpBackend())('the commands in the guides', () => {
  beforeAll(async () => {
    directory = opened.use(await createTempDirectory()).path
    program = await copyProgramWithSmallNode(join(directory, 'program'))
    origin = opened.use(await startOrigin({ hosts: [...REGISTRIES, 'github.com'] }))
    await (await server('origin')).write('ca.pem', origin.caPem)
    const signedAt = new Date(Date.now() - 30 * 86_400_000)
    await origin.publish({ provider: 'hashicorp/null', version: '3.2.4', signedAt })
    const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# vpc\n') })))
    origin.page(REGISTRIES[0], '/vpc.zip', { status: 200, headers: {}, body })
    origin.publishModule({ module: 'acme/vpc/aws', version: '1.0.0', location: `https://${REGISTRIES[0]}/vpc.zip` })
    const repository = opened.use(await TestGitRepository.create())
    await repository.commit({ 'main.tf': '# net\n' }, { tag: 'v1.0.0' })
    origin.serveGit('acme/net', { path: repository.path, login: 'x-access-token:github-secret' })
    const github = { repository_owner_id: '1234567', repository_id: '74', event_name: 'push' }
    const gitlab = { namespace_id: '1234567', project_id: '20' }
    const issueJwt = (aud: string) => key.jwt({ ...github, ...gitlab, ref, ref_path: ref, iss: issuer, aud })
    runner = opened.use(await FakeCiRunner.start({ directory, issueJwt }))
  })
  afterAll(() => opened.disposeAsync())

  // The packaging tests cover the blocks that install the program.
  test('the guides set up a company mirror, publish a module and fill an air-gapped mirror', {
    timeout: TIMEOUT_MS,
  }, async () => {
    const [createToken = '', start = ''] = readDocsCodeBlocks('company-setup.md', 'sh')
    const [online, laptop] = [await server('online'), await client('laptop')]
    const printed = await online.run(createToken)
    const [TERRAMIRROR_TOKEN = ''] = /tmr_[\w-]{43}/.exec(printed) ?? []
    const [digest = ''] = /[0-9a-f]{64}/.exec(printed) ?? []
    const [settings = ''] = readDocsCodeBlocks('company-setup.md', 'yaml', 'The finished')
    const atOnline = await configure(online, settings.replace(/(9f2c)+/, digest))
    await online.write('github-token', 'github-secret\n')
    await using _ = await online.serve(start)

    const [install = '', , exec = ''] = readDocsCodeBlocks('laptop.md', 'sh')
    const [publish = ''] = readDocsCodeBlocks('in-house.md', 'sh').join('').split('\n')
    const [published = ''] = /^module .*/ms.exec(readDocsCodeBlocks('in-house.md', 'hcl').join('')) ?? []
    const TERRAMIRROR_ADMIN_TOKEN = (await online.run('cat data/state/admin-token')).trim()
    await copy('data/trust/ca.pem', online, laptop)
    await keepInstallsIn(laptop)
    await laptop.write('network/main.tf', 'locals {}\n')
    await laptop.run(atOnline(install + publish), { TERRAMIRROR_ADMIN_TOKEN })
    await laptop.write('main.tf', PROVIDER + MODULES + published)
    expect(await laptop.run(exec, { TERRAMIRROR_TOKEN })).toContain('Downloading tf.acme.example/team/network/aws')

    const [warm = '', exportAll = '', startSealed = '', importAll = '', connect = '', accept = ''] = readDocsCodeBlocks(
      'air-gapped.md',
      'sh',
    )
    const [sealed, inside] = [await server('sealed'), await client('inside')]
    await online.write('infra/main.tf', PROVIDER + MODULES + published)
    const exported = await online.run(warm + exportAll)
    await copy('mirror.tar', online, sealed)
    const atSealed = await configure(sealed, readDocsCodeBlocks('air-gapped.md', 'yaml', '4.').join(''))
    await using mirror = await sealed.serve(startSealed)
    expect(mirror.output).toContain('sealed')
    expect(exported).toContain((await sealed.run(importAll)).slice(0, 64))
    await copy('data/trust/ca.pem', sealed, inside)
    await keepInstallsIn(inside)
    await inside.write('main.tf', PROVIDER + MODULES + published)
    expect(await inside.run(atSealed(connect))).toContain(INITIALIZED)
    await sealed.write('infra/main.tf', PROVIDER + MODULES + published)
    expect(await sealed.run(accept)).toContain('warm done')

    const [exportWeekly = '', importWeekly = ''] = readDocsCodeBlocks('air-gapped.md', 'sh', 'Keep it')
    // The names of the files count seconds, so the first one gets an earlier name.
    const weekly = await online.run(`${exportWeekly}mv exports/*.tar exports/0.tar\n${exportWeekly}`)
    expect(weekly).toMatch(/\([1-9] omitted\)/)
    await cp(join(online.home, 'exports'), join(sealed.home, 'inbox'), { recursive: true })
    await sealed.run(`${importWeekly}rmdir inbox`)

    await origin.publish({
      provider: 'hashicorp/unused',
      version: '1.0.0',
      signedAt: new Date(Date.now() - 30 * 86_400_000),
    })
    await online.run('terramirror warm hashicorp/unused@1.0.0 && terramirror export unused.tar hashicorp/unused')
    await copy('unused.tar', online, sealed)
    const cleanUp = readDocsCodeBlocks('air-gapped.md', 'sh', 'Clean up').join('').trim()
    const cleaned = await sealed.run(`terramirror import unused.tar\n${cleanUp} --yes`)
    expect(cleaned).toMatch(/^removed .*hashicorp\/unused.*\n1 removed/m)
    const fresh = await client('fresh')
    await copy('data/trust/ca.pem', sealed, fresh)
    await keepInstallsIn(fresh)
    await fresh.write('main.tf', PROVIDER + MODULES + published)
    expect(await fresh.run(atSealed(connect))).toContain(INITIALIZED)
  })

  test.runIf(hasPrograms('tofu'))(
    'the air gap guide alone takes OpenTofu from an empty directory to init',
    { timeout: TIMEOUT_MS },
    async () => {
      const commands = readDocsCodeBlocks('air-gapped.md', 'sh').map((text) => text.replaceAll('terraform', 'tofu'))
      const [warm = '', exportAll = '', start = '', importAll = '', connect = '', accept = ''] = commands
      const [online, sealed] = [await server('tofu-online'), await server('tofu-sealed')]
      const inside = await client('tofu-inside')
      const code = PROVIDER.replace('registry.terraform.io/', '')
      await origin.publish({ provider: 'registry.opentofu.org/hashicorp/null', version: '3.2.5' })

      await configure(online, '{}')
      await online.write('infra/main.tf', code)
      await using _online = await online.serve(start)
      await online.run(warm + exportAll)

      await copy('mirror.tar', online, sealed)
      const atSealed = await configure(sealed, readDocsCodeBlocks('air-gapped.md', 'yaml', '4.').join(''))
      await sealed.write('infra/main.tf', code)
      await using _sealed = await sealed.serve(start)
      await sealed.run(importAll + accept)

      await copy('data/trust/ca.pem', sealed, inside)
      await keepInstallsIn(inside)
      await symlink(findPrograms('tofu')[0] ?? '', join(inside.home, 'bin/tofu'))
      await inside.write('main.tf', code)
      expect(await inside.run(atSealed(connect))).toContain(`OpenTofu ${INITIALIZED}`)
    },
  )

  test('the GitHub and GitLab jobs of the CI guide authenticate with OIDC and run init', {
    timeout: TIMEOUT_MS,
  }, async () => {
    const [settings = '', github = '', gitlab = ''] = readDocsCodeBlocks('ci.md', 'yaml')
    const [port] = await freePorts(1)
    const jobs = await client('jobs')
    await keepInstallsIn(jobs)
    const here = (text: string) => parse(text.replaceAll('mirror.example.com:8443', `localhost:${port}`))
    const config = { ...here(settings), listen: { port }, admin: 'off' }
    await jobs.write('keys.json', JSON.stringify(key.keySet))
    for (const identity of config.auth.identities) identity.keys = join(jobs.home, 'keys.json')
    await using mirror = await spawnMirror({ origin, config, program })
    expect((await mirror.index('hashicorp/null')).status).toBe(401)
    await jobs.write('ci/ca.pem', mirror.caPem)
    await jobs.write('main.tf', PROVIDER)

    const [, setUp, init] = here(github).jobs.init.steps
    issuer = config.auth.identities[0].issuer
    const ofGithub = await runner.prepare('github', github)
    const inputs = Object.entries(setUp.with).map(([name, value]) => [`INPUT_${name.toUpperCase()}`, value])
    const files = { RUNNER_TEMP: jobs.home, GITHUB_PATH: 'path', GITHUB_ENV: 'env', GITHUB_OUTPUT: 'output' }
    const workflow = `'${process.execPath}' '${ACTION}'\nPATH=$(cat path):$PATH\n${init.run}`
    expect(await jobs.run(workflow, { ...ofGithub.env, ...files, ...Object.fromEntries(inputs) })).toContain(
      INITIALIZED,
    )

    const { script } = here(gitlab).init
    issuer = config.auth.identities[1].issuer
    const ofGitlab = await runner.prepare('gitlab', stringify(here(gitlab)))
    const [check = ''] = readDocsCodeBlocks('ci.md', 'sh')
    const commands = ['rm -r .terraform', ...script, check.replace(' --check', ''), check].join('\n')
    expect(await jobs.run(commands, ofGitlab.env)).toContain(INITIALIZED)
  })

  test('the GitHub and GitLab jobs of the CI guide warm their own pin sets, and only on the default branch', {
    timeout: TIMEOUT_MS,
  }, async () => {
    const [port, adminPort] = await freePorts(2)
    const here = (text: string) =>
      parse(
        text.replaceAll(
          /mirror\.example\.com:(844[34])/g,
          (_, old) => `localhost:${old === '8443' ? port : adminPort}`,
        ),
      )
    const [readers] = readDocsCodeBlocks('ci.md', 'yaml', '1.').map(here)
    const [warmers, github, gitlab] = readDocsCodeBlocks('ci.md', 'yaml', 'Warm').map(here)
    const keys = join(directory, 'warm-keys.json')
    await writeFile(keys, JSON.stringify(key.keySet))
    const identities = [...warmers.auth.identities, ...readers.auth.identities].map((each) => ({ ...each, keys }))
    const config = { auth: { identities }, listen: { port }, admin: { listen: { port: adminPort } } }
    await using mirror = await spawnMirror({ origin, config, program })

    /** Runs a job on another branch, and then on the default branch. */
    const expectWarm = async (set: string, commands: string[], getEnv: () => Promise<Record<string, string>>) => {
      const job = await client(set)
      await keepInstallsIn(job)
      await job.write('ci/ca.pem', mirror.caPem)
      await job.write('main.tf', PROVIDER)
      ref = 'refs/heads/feature'
      expect(await job.run(`${commands.join('\n')} || true`, await getEnv())).toContain('has no admin role')
      ref = 'refs/heads/main'
      expect(await job.run(commands.join('\n'), await getEnv())).toContain(`pinned as ${set}: `)
    }

    const { env, steps } = github.jobs.warm
    const [, setUp, warm] = steps
    issuer = identities[0].issuer
    const inputs = Object.entries(setUp.with).map(([name, value]) => [`INPUT_${name.toUpperCase()}`, value])
    const action = [`'${process.execPath}' '${ACTION}'`, 'PATH=$(head -1 path):$PATH', 'export $(cat env)']
    await expectWarm('github-74', ['export RUNNER_TEMP=$HOME', ...action, warm.run], async () => ({
      ...(await runner.prepare('github', stringify({ jobs: { init: github.jobs.warm } }))).env,
      ...{ GITHUB_PATH: 'path', GITHUB_ENV: 'env', GITHUB_OUTPUT: 'output', GITHUB_REPOSITORY_ID: '74' },
      ...Object.fromEntries(inputs),
      ...env,
    }))

    issuer = identities[1].issuer
    await expectWarm('gitlab-20', gitlab.warm.script, async () => ({
      ...(await runner.prepare('gitlab', stringify({ init: gitlab.warm }))).env,
      ...gitlab.warm.variables,
      CI_PROJECT_ID: '20',
    }))
  })

  test('the high availability guide sets up two replicas that share a bucket', { timeout: TIMEOUT_MS }, async () => {
    const [createSecrets = '', start = '', warm = '', list = ''] = readDocsCodeBlocks('high-availability.md', 'sh')
    await using s3 = await startS3Server('memory')
    const yaml = readDocsCodeBlocks('high-availability.md', 'yaml', '3.')
      .join('')
      .replace('https://s3.acme.example', `http://127.0.0.1:${s3.port}`)
      .replace('terramirror/prod', `${TEST_BUCKET_NAME}/prod`)
    const authority = await createTestCa()
    const certificate = await authority.issue(['mirror.example.com'])
    const [first, second] = [await server('first'), await server('second')]
    for (const replica of [first, second]) {
      await configure(replica, yaml)
      await replica.write('tls.crt', certificate.cert)
      await replica.write('tls.key', certificate.key)
    }
    await first.run(`${createSecrets}export -p | grep TERRAMIRROR_ > ../secrets`)
    const secrets = await readFile(join(directory, 'secrets'), 'utf8')
    await using _ = await second.serve(secrets + start)
    {
      await using _ = await first.serve(secrets + start)
      await first.run(secrets + warm)
    }
    expect(await second.run(secrets + list)).toContain('hashicorp/null')
  })
})

test("the company guide's settings, pasted in order, are its finished configuration", () => {
  const steps = readDocsCodeBlocks('company-setup.md', 'yaml')
  const finished = steps.pop() ?? ''
  expect(parse(steps.join(''))).toEqual(parse(finished))
})

test.runIf(hasHelm)('the chart deploys the image that the Kubernetes guide pushes, and accepts its values', () => {
  const [, image] = /docker push (\S+)/.exec(readDocsCodeBlocks('kubernetes.md', 'sh').join('')) ?? []
  const resources = renderChart(parse(readDocsCodeBlocks('kubernetes.md', 'yaml').join('')))
  expect(getPodTemplate(resources).spec.containers[0].image).toBe(image)
  expect(resources.map(({ kind }) => kind)).toContain('Ingress')
})
