import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket } from './fleet-client.ts'
import { LINUX_PLATFORM, WIDGET_PROVIDER } from './fleet-fixture.ts'

const RECORD = 'bans/imported.json'
const openFleet = useFleetS3Server('memory')

async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
}

async function listVersions(mirror: TestMirror): Promise<string[]> {
  return Object.keys((await mirror.index(WIDGET_PROVIDER)).json().versions ?? {}).sort()
}

test('an imported ban holds at every replica, and any exporting replica lifts it', async () => {
  await using online = await openFleet()
  await using airGap = await openFleet()
  const sealed = { origin: online.origin, config: { mode: 'sealed' } }
  const startSealed = () => airGap.start(sealed)
  const plain = await online.start()
  const banning = await online.start({ config: { policy: { versions: { '*/acme/widget': '!= 2.0.0' } } } })
  for (const version of ['1.0.0', '2.0.0']) await cacheWidgetInBucket(online, plain, version)
  await run(plain, 'export', 'week-1.tar')
  await run(banning, 'export', 'week-2.tar')
  await run(await online.start(), 'export', 'week-3.tar')

  const [importing, other] = [await startSealed(), await startSealed()]
  await run(importing, 'import', 'week-1.tar')
  await expect.poll(() => listVersions(other)).toEqual(['1.0.0', '2.0.0'])
  await run(importing, 'import', 'week-2.tar')
  await expect.poll(() => listVersions(other)).toEqual(['1.0.0'])
  expect(await listVersions(await startSealed())).toEqual(['1.0.0'])

  // It would not poll for an hour.
  const late = await airGap.start({ ...sealed, shared: { syncEvery: '1h' }, fault: () => 'reset' })
  await expect.poll(() => late.logText).toMatch(/^(?=.*could not compare bans)(?=.*could not read changes)/s)
  late.link.fault = undefined
  await expect.poll(() => listVersions(late)).toContain('1.0.0')
  expect((await late.archive(WIDGET_PROVIDER, '2.0.0', LINUX_PLATFORM)).status).toBe(404)

  await airGap.overwrite(RECORD, '{}')
  await expect(startSealed()).rejects.toThrow(`rejected ${RECORD}`)
  await other.restart()
  expect(await listVersions(await startSealed())).toEqual(['1.0.0'])

  const unlucky = await airGap.start({ ...sealed, shared: { outageTimeout: '1s' } })
  unlucky.link.fault = (request) => (/^PUT .*bans\//.test(request) ? 503 : undefined)
  expect(await runAdminCommand(unlucky, 'import', 'week-3.tar')).toMatchObject({ code: 1 })
  unlucky.link.fault = undefined
  await expect.poll(() => listVersions(importing)).toEqual(['1.0.0', '2.0.0'])
})

test('a replica that has rejected its reload exports nothing and names itself, while another replica exports', async () => {
  await using fleet = await openFleet()
  const [accepting, rejecting] = [await fleet.start(), await fleet.start()]
  await cacheWidgetInBucket(fleet, accepting, '1.0.0')
  await rejecting.reload({ misspelled: true })
  const { replica } = (await requestAdmin(rejecting, '/stats')).json
  const stderr = expect.stringContaining(`the replica ${replica} has rejected the last change`)
  expect(await runAdminCommand(rejecting, 'export', 'week-1.tar')).toMatchObject({ code: 1, stderr })
  await run(accepting, 'export', 'week-1.tar')
})
