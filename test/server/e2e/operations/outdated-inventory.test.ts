import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type InProcessTestMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { runCommand } from '../../../fixtures/run-command.ts'

/**
 * A backup of a running mirror can have an inventory that is older than its records. The next start corrects the
 * inventory in the background, and commands must give correct results before that has finished.
 */

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const PLATFORM = 'linux_amd64'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
let outdated: Buffer

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin, config: { admin: { listen: { socket: './admin.sock' } } } }))
  await origin.publish({ provider: 'acme/first', version: '1.0.0', platforms: [PLATFORM] })
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [PLATFORM] })
  await mirror.archive('acme/first', '1.0.0', PLATFORM)
  outdated = await readFile(join(mirror.dataDir, 'inventory.ndjson'))
  await mirror.archive('acme/widget', '1.0.0', PLATFORM)
  // More records keep the comparison busy until the command arrives.
  const providers = join(mirror.dataDir, 'records', 'providers', REGISTRY_HOST, 'acme')
  for (let n = 0; n < 150; n++) await cp(join(providers, 'first'), join(providers, `other${n}`), { recursive: true })
})
afterAll(() => opened.disposeAsync())

async function restartWithOutdatedInventory(): Promise<void> {
  await mirror.stop()
  await writeFile(join(mirror.dataDir, 'inventory.ndjson'), outdated)
  await mirror.start()
}

const run = (...args: string[]) => runCommand([...args, '--json', '--config', join(mirror.directory, 'config.yaml')])

test('export includes an item that the inventory lacked', async () => {
  await restartWithOutdatedInventory()
  const { code, stdout, stderr } = await run('export', join(mirror.directory, 'widget.tar'), WIDGET)
  expect(code, stderr).toBe(0)
  expect(JSON.parse(stdout)).toMatchObject({ items: 1 })
})

test('warm does not report an item as evicted because an outdated inventory lacks it', async () => {
  await restartWithOutdatedInventory()
  const { code, stdout } = await run('warm', `${WIDGET}@1.0.0`, '--platform', PLATFORM)
  expect(code, stdout).toBe(0)
})
