import { chmod } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { PROGRAM } from '../../programs.ts'
import {
  directoryWith,
  HOST,
  inHouse,
  moduleVersions,
  NETWORK,
  operate,
  providerVersions,
  release,
  TOOL,
  write,
  zipOf,
} from './in-house-fixture.ts'

/** With these capabilities, root reads every file. */
const WITHOUT_OVERRIDE = ['setpriv', '--bounding-set=-dac_override,-dac_read_search', ...PROGRAM] as const

test('an unreadable version stays listed and returns 502, so clients do not install an older version', async () => {
  const zip = zipOf({ 'main.tf': 'locals {}' })
  const modules = ['network/aws/1.0.0.zip', 'network/aws/1.1.0.zip', 'closed/aws/1.0.0.zip']
  const root = await directoryWith(Object.fromEntries(modules.map((name) => [`modules/team/${name}`, zip])))
  for (const version of ['1.0.0', '1.1.0', '1.2.0']) {
    await write(join(root, TOOL, version), await release(version, { platforms: ['linux_amd64'] }))
  }
  const archive = 'modules/team/network/aws/1.1.0.zip'
  const unreadable = [
    archive,
    'modules/team/closed/aws',
    `${TOOL}/1.1.0`,
    `${TOOL}/1.2.0/terraform-provider-tool_1.2.0_linux_amd64.zip`,
  ]
  await using cleanup = new AsyncDisposableStack()
  for (const path of unreadable) {
    await chmod(join(root, path), 0)
    cleanup.defer(() => chmod(join(root, path), 0o755))
  }
  await using mirror = await spawnMirror({
    ...inHouse(root),
    ...(process.getuid?.() === 0 && { program: WITHOUT_OVERRIDE }),
  })

  expect(await moduleVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
  expect(await providerVersions(mirror)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
  for (const path of [
    `/v1/modules/${NETWORK}/1.1.0/download`,
    `/v1/modules/${HOST}/team/closed/aws/versions`,
    `/providers/${TOOL}/1.1.0.json`,
    `/v1/providers/${TOOL}/1.2.0/download/linux/amd64`,
  ]) {
    const { status, body } = await mirror.request(path)
    expect([path, status, body.toString()]).toEqual([path, 502, expect.stringContaining('cannot be read (EACCES)')])
  }
  expect((await mirror.version(TOOL, '1.0.0')).status).toBe(200)
  expect(await operate(mirror, 'list', '--modules')).toMatch(/^0 .*network\/aws +1\.0\.0/s)
  const exported = await operate(mirror, 'export', join(await directoryWith(), 'all.tar'))
  for (const path of unreadable) expect(exported).toContain(`${path} of ${HOST} is left out`)
  const source = await directoryWith({ 'main.tf': 'locals {}' })
  expect(await operate(mirror, 'publish', source, NETWORK, '1.1.0')).toContain(`Cannot read ${join(root, archive)}`)
})
