import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { formatRequiredProviders, waitForProcessResult } from '../../client/laptop.ts'
import { findPrograms } from '../../clients.ts'
import { canIsolateNetwork, type IsolatedNetwork, openIsolatedNetwork } from '../../fixtures/isolated-network.ts'
import { type SpawnedMirror, spawnMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { startReleaseSite } from '../../fixtures/release-site.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { RUNS_REPETITIONS } from '../../repetitions.ts'
import { chrootCommandPrefix, createMinimalRootFs } from './bare-machine.ts'

const TOKEN = 'a-token-that-is-long-enough-for-the-mirror'
const ready = hasPrograms('terraform', 'busybox', 'curl', 'dash', 'openssl') && canIsolateNetwork()

let directory: string
let origin: TestOrigin
let mirror: SpawnedMirror
let network: IsolatedNetwork
let releaseKey: string

beforeAll(async () => {
  if (!ready) return
  directory = await mkdtemp(join(tmpdir(), 'test-bare-'))
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [CURRENT_PLATFORM] })
  const mirrorDirectory = join(directory, 'mirror')
  await using site = await startReleaseSite()
  const [terraform = ''] = findPrograms('terraform')
  const release = await site.publish('terraform', '1.15.5', {
    executable: await readFile(terraform),
    platforms: [CURRENT_PLATFORM],
  })
  releaseKey = site.key.asciiArmor
  {
    await using online = await startMirror({ origin, directory: mirrorDirectory, config: { programs: site.programs } })
    expect((await online.request(release.archive)).status).toBe(200)
    expect((await online.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
  }
  const auth = { tokens: { ci: { sha256: hash('sha256', TOKEN) } } }
  mirror = await spawnMirror({ origin, directory: mirrorDirectory, config: { mode: 'sealed', auth, programs: {} } })
  const [port, originPort] = [new URL(mirror.url).port, origin.address.split(':').at(-1)]
  network = await openIsolatedNetwork(join(directory, 'socket'), Number(port), Number(originPort))
})

afterAll(async () => {
  if (!ready) return
  for (const each of [network, mirror, origin]) await each[Symbol.asyncDispose]()
  await rm(directory, { recursive: true })
})

describe.runIf(ready).each([
  { system: 'Debian', download: 'curl -fsS --cacert ca.pem', runtime: ['LICENSE', 'bin'] },
  { system: 'BusyBox', download: 'SSL_CERT_FILE=ca.pem wget -qO-', runtime: ['LICENSE', 'bin', 'glibc'] },
] as const)(
  'installation on $system without Node.js or Terraform, with access only to a sealed mirror',
  ({ system, download, runtime }) => {
    let root: string
    let home: string
    const run = (...command: string[]) => {
      const [program = '', ...args] = [
        ...network.runner,
        ...chrootCommandPrefix(root),
        `TERRAMIRROR_TOKEN=${TOKEN}`,
        ...command,
      ]
      return waitForProcessResult(spawn(program, args))
    }

    beforeAll(async () => {
      root = await createMinimalRootFs(directory, system)
      home = join(root, 'home/a user')
      await writeFile(join(home, 'release.asc'), releaseKey)
      await writeFile(join(home, 'ca.pem'), mirror.caPem)
      await writeFile(join(home, 'main.tf'), formatRequiredProviders({ widget: '1.0.0' }))
    })
    afterAll(() => rm(root, { recursive: true }))

    test('install.sh, terramirror install and exec complete a terraform init without root', async () => {
      const lines = [
        `${download} ${mirror.url}install.sh | sh`,
        'terramirror install terraform@1.15.5 --terraform-keys release.asc',
        'terramirror exec -- terraform init',
      ]
      const { code, stdout, stderr } = await run('sh', '-ec', lines.join('\n'))
      expect(code, stderr).toBe(0)
      expect(stdout).toContain('successfully initialized')
      expect(stderr).toContain('1 cache hit')
      // The provider was prepared, so the shims work.
      expect(await readdir(join(home, '.cache/terramirror'))).toContain('providers')
      expect(await readFile(join(home, '.terraform.lock.hcl'), 'utf8')).toContain(`${REGISTRY_HOST}/acme/widget`)
      const [release = ''] = await readdir(join(home, '.local/bin/.terramirror'))
      expect(await readdir(join(home, '.local/bin/.terramirror', release, 'node'))).toEqual(runtime)
    })

    test("exec passes the caller's environment to the command, without the installer's own variables", async () => {
      const { stdout } = await run("TF_VAR_a-b= it's\\\n*", 'terramirror', 'exec', '--', 'env')
      expect(stdout).toContain("TF_VAR_a-b= it's\\\n*\n")
      expect(stdout).not.toMatch(/^(?:LD_|NODE_|MALLOC_|TERRAMIRROR_(?:URL|CA|COMMAND))/m)
    })

    // BusyBox is the harder case, because the CLI has to pass its own libraries on.
    test.runIf(RUNS_REPETITIONS || system === 'BusyBox')(
      'the installed CLI can start a mirror, whose install.sh works too',
      async () => {
        const script = [
          'terramirror exec --local -- env >/dev/null && terramirror local stop',
          'terramirror serve --set listen.port=9000 --set listen.tls=off --set admin=off >/dev/null 2>&1 & server=$!',
          `trap 'kill $server; wait' EXIT`,
          `until ${download} http://127.0.0.1:9000/install.sh >install.sh; do kill -0 $server; sleep 1; done`,
          'sh install.sh second && second/terramirror --version',
        ]
        const { code, stdout, stderr } = await run('sh', '-ec', script.join('\n'))
        expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: expect.stringMatching(/^\d+\.\d+\.\d+/m) })
      },
    )
  },
)
