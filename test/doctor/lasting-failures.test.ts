import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { DoctorFinding } from '../../src/doctor/finding.ts'
import { requestAdmin } from '../fixtures/admin-client.ts'
import { freePort } from '../fixtures/free-port.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { DoctorReport } from './doctor-fixture.ts'

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})
afterAll(() => origin[Symbol.asyncDispose]())

/** Three large archives fill this mirror's cache. */
async function start(): Promise<TestMirror> {
  const admin = { listen: { port: await freePort() } }
  const archives = { maxSize: '3MB', maxArchiveSize: '2MB' }
  return await startMirror({ origin, config: { admin, archives, upstream: { retries: 0 } } })
}

/** Pins a new provider with a large archive, and any others. Returns the response's body. */
async function warmWithPin(mirror: TestMirror, pin: string, ...others: string[]) {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 1_000_000 })
  const providers = [provider, ...others].map((name) => ({ source: `${REGISTRY_HOST}/${name}` }))
  return (await requestAdmin(mirror, '/warm', { method: 'POST', body: { providers, pin } })).json
}

/** The warnings of one check. `doctor` must exit with 0. */
async function readWarnings(mirror: TestMirror, check: string): Promise<string> {
  const config = join(mirror.directory, 'config.yaml')
  const { code, stdout } = await runCommand(['doctor', '--config', config, '--offline', '--json'])
  const report = new DoctorReport(JSON.parse(stdout).findings as DoctorFinding[])
  expect(code, report.warningsAndProblems.join('\n')).toBe(0)
  return report.linesStartingWith(`warning ${check}:`)
}

test('doctor warns once pins fill the cache, and still exits with 0', async () => {
  await using mirror = await start()
  for (const pin of ['one', 'two']) await warmWithPin(mirror, pin)
  expect(await readWarnings(mirror, 'cache')).toBe('')
  await warmWithPin(mirror, 'three')
  expect(await readWarnings(mirror, 'cache')).toMatch(/only copies fill the cache.*terramirror pin list.*--unused-for/)
})

test('doctor warns about a pin set whose last warm failed, names the job, and still exits with 0', async () => {
  await using mirror = await start()
  await warmWithPin(mirror, 'nightly', 'acme/wigdet')
  const [{ id }] = (await requestAdmin(mirror, '/jobs')).json.items
  expect(await readWarnings(mirror, 'cache')).toMatch(new RegExp(`"nightly" failed.*terramirror jobs show ${id}`))
})

test('doctor warns about a failing download host, and still exits with 0', async () => {
  await using mirror = await start()
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0' })
  origin.fault({ kind: 'archive', provider }, { status: 503 })
  await requestAdmin(mirror, '/warm', {
    method: 'POST',
    body: { providers: [{ source: `${REGISTRY_HOST}/${provider}` }], wait: true },
  })
  expect(await readWarnings(mirror, 'cache')).toMatch(/downloads from \S+ are failing: .* 503/)
})

test('doctor warns about a damaged signing key without creating or changing one, and still exits with 0', async () => {
  await using mirror = await start()
  const file = join(mirror.dataDir, 'state', 'signing-key.asc')
  expect(await readWarnings(mirror, 'signing key')).toBe('')
  await expect(readFile(file)).rejects.toMatchObject({ code: 'ENOENT' })
  await writeFile(file, 'damaged', { mode: 0o600 })
  expect(await readWarnings(mirror, 'signing key')).toMatch(/signing-key\.asc.*restore this file from a backup/)
  expect(await readFile(file, 'utf8')).toBe('damaged')
})
