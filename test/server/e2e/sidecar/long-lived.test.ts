import { renameSync, writeFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { formatRequiredProviders, TestLaptop, waitForProcessResult } from '../../../client/laptop.ts'
import { type Client, sampleClients } from '../../../clients.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'
import { createShuffledDeck } from '../../../operator/e2e/weekly-transfers/deck.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { PROGRAM } from '../../../programs.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'
import { createSeededRandom } from '../../chaos/random.ts'

const { HEAVY, SEED = '1' } = process.env
const ROUNDS = HEAVY ? 8 : 1
const [PROVIDER, MODULE] = ['acme/widget', 'acme/net/aws']
const ROOT =
  formatRequiredProviders({ widget: '~> 1.0' }) +
  formatModuleCalls({
    registry: { source: `${REGISTRY_HOST}/${MODULE}`, version: '~> 1.0' },
    git: { source: `${getGitItemName('net')}.git?ref=main` },
  })

/** What `init` installs in a new checkout. Undefined if it fails. */
async function install(client: Client, { url }: TestMirror, token = 'unused'): Promise<string[] | undefined> {
  await using laptop = await TestLaptop.create(client)
  const services = ['providers', 'modules'].map((kind) => `"${kind}.v1" = "${url}v1/${kind}/${REGISTRY_HOST}/"`)
  const git = `${url.replace('//', `//job:${token}@`)}git/${REGISTRY_HOST}/`
  await laptop.write({
    '.terraformrc': `host "${REGISTRY_HOST}" { services = { ${services} } }\ncredentials "${REGISTRY_HOST}" { token = "${token}" }`,
    '.gitconfig': `[url "${git}"]\ninsteadOf = https://${REGISTRY_HOST}/\n[init]\ntemplateDir =\n`,
  })
  const cwd = await laptop.project({ 'main.tf': ROOT })
  const env = { no_proxy: 'localhost', GIT_CONFIG_GLOBAL: join(laptop.home, '.gitconfig') }
  const { code, stderr } = await waitForProcessResult(laptop.start([client.program, 'init', '-no-color'], { cwd, env }))
  // Vitest shows this only after a failure.
  if (code !== 0) return void console.log(stderr)
  const files = ['.terraform.lock.hcl', '.terraform/modules/registry/main.tf', '.terraform/modules/git/main.tf']
  const texts = await Promise.all(files.map((file) => readFile(join(cwd, file), 'utf8')))
  // The first line of a lock file names the client.
  return texts.map((text) => text.replace(/^# This file.*/, ''))
}

/** Only the real program watches its files, so the sidecar is a process, whose clock reads its offset from `file`. */
function createProcessClock(file: string) {
  const script = `import { readFileSync } from 'node:fs'
    const now = Date.now
    Date.now = () => now() + Number(readFileSync(${JSON.stringify(file)}))`
  let aheadMs = 0
  const advance = (ms: number) => {
    aheadMs += ms
    writeFileSync(`${file}.next`, String(aheadMs))
    renameSync(`${file}.next`, file)
  }
  advance(0)
  const [node, ...args] = PROGRAM
  return { advance, program: [node, `--import=data:text/javascript,${encodeURIComponent(script)}`, ...args] as const }
}

test.runIf(hasPrograms('git', 'terraform', 'tofu'))(
  `after any change, a long-lived sidecar installs what a client of its parent installs (SEED=${SEED})`,
  async () => {
    const random = createSeededRandom(Number(SEED))
    await using testbed = await GitTestbed.open()
    const { origin } = testbed
    const repository = await testbed.publish('net')
    const versions: string[] = []
    let [serial, token, banned, proxyStatus] = [0, 'first', '0.0.0', 0]

    const listen = { port: await freePort(), tls: 'off' }
    const parentOptions = ({ revoked = false, exclude = [] as string[] } = {}) =>
      testbed.options({
        listen,
        auth: { tokens: { [token]: createTokenConfig(token, { revoked }) } },
        policy: {
          versions: Object.fromEntries([PROVIDER, MODULE].map((each) => [`${REGISTRY_HOST}/${each}`, `!= ${banned}`])),
          git: { exclude },
        },
      })
    await using parent = await startMirror(parentOptions())
    const configure = (...options: Parameters<typeof parentOptions>) =>
      parent.reload(parentOptions(...options).config ?? {})
    await using proxy = await startReverseProxy({
      prefix: '/central',
      target: parent.url,
      intercept: (_, outgoing) => Boolean(proxyStatus && outgoing.writeHead(proxyStatus).end('<html>No</html>')),
    })

    const [caFile, tokenFile, clock] = [testbed.newPath(), testbed.newPath(), createProcessClock(testbed.newPath())]
    await writeFile(caFile, proxy.caPem)
    await writeFile(tokenFile, getTestToken(token))
    await using sidecar = await spawnMirror({
      origin: { hosts: [] as never, address: '', caPem: '' },
      program: clock.program,
      config: {
        listen: { port: 0, tls: 'off' },
        parent: { url: proxy.url, caFile, tokenFile },
        origins: { [REGISTRY_HOST]: {} },
        git: { [REGISTRY_HOST]: { include: ['**'] } },
        upstream: { retries: 0 },
      },
    })

    const history: string[] = []
    let last: string[] | undefined
    /** Only a few seconds pass for the sidecar. The parent must see what has changed at its origin. */
    const checkRule = async () => {
      const client = random.pick(sampleClients())
      testbed.expire(600_000)
      clock.advance(6_000)
      last = await install(client, sidecar)
      expect(last, history.join(', ')).toEqual(await install(client, parent, getTestToken(token)))
    }
    const checkOutage = async () => {
      clock.advance(6_000)
      if (random.chance(0.5)) await sidecar.restart()
      expect(await install(random.pick(sampleClients()), sidecar), history.join(', ')).toEqual(last)
      // After a failure, the sidecar leaves its parent alone for ten seconds.
      clock.advance(5_000)
    }
    const failAtProxy = async (status: number) => {
      proxyStatus = status
      await checkOutage()
      proxyStatus = 0
    }
    const deny = async (...options: Parameters<typeof parentOptions>) => {
      await configure(...options)
      await checkRule()
      expect(last).toBeUndefined()
      await failAtProxy(403)
      await configure()
    }
    const publish = async () => {
      const version = `1.${++serial}.0`
      versions.push(version)
      await origin.publish({ provider: PROVIDER, version })
      publishModuleFiles(origin, MODULE, version, { 'main.tf': `# ${version}` })
      await repository.commit({ 'main.tf': `# ${version}` })
    }
    const steps = {
      publish,
      'newest version is banned': async () => {
        banned = versions.at(-1) ?? ''
        await configure()
      },
      'newest version is purged': async () => {
        const version = versions.pop() ?? ''
        origin.withdraw(PROVIDER, version)
        origin.withdrawModule(MODULE, version)
        for (const each of [PROVIDER, MODULE])
          await runAdminCommand(parent, 'purge', `${REGISTRY_HOST}/${each}`, version, '--yes')
      },
      'repository is banned': () => deny({ exclude: [`${REGISTRY_HOST}/git/acme/net`] }),
      'token is revoked': () => deny({ revoked: true }),
      'proxy fails': () => failAtProxy(random.pick([403, 403, 404, 502])),
      'parent restarts': async () => {
        await parent.stop()
        await checkOutage()
        await parent.start()
        await publish()
      },
      'sidecar restarts': () => sidecar.restart(),
      // Without something new, the cache would hide that the parent is out of reach.
      'token rotates': async () => {
        token = `token${++serial}`
        await Promise.all([configure(), writeFile(tokenFile, getTestToken(token)), publish()])
      },
      'CA rotates': async () => {
        const ca = await createTestCa()
        sidecar.clearLog()
        await writeFile(caFile, ca.caPem)
        await expect.poll(() => sidecar.logText).toContain('reloaded')
        await Promise.all([proxy.useCa(ca), publish()])
      },
    }

    for (const _ of [1, 2, 3]) await publish()
    await checkRule()
    const draw = createShuffledDeck(Object.entries(steps), random)
    while (history.length < ROUNDS * Object.keys(steps).length) {
      const [name, step] = draw()
      history.push(name)
      await step()
      await checkRule()
      expect(last, history.join(', ')).toBeDefined()
    }
  },
  ROUNDS * 120_000,
)
