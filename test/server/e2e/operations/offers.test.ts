import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'

const opened = new AsyncDisposableStack()
let testbed: GitTestbed
let mirror: TestMirror

interface Release {
  readonly item: readonly [address: string, version: string]
  /** The origin then has other content under the same version. */
  republish(text: string): Promise<unknown>
}

const RELEASES: Record<string, (name: string) => Promise<Release>> = {
  provider: async (name) => ({
    item: [`${REGISTRY_HOST}/acme/${name}`, '1.0.0'],
    republish(text) {
      const files = { [`terraform-provider-${name}`]: Buffer.from(text) }
      return testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: ['linux_amd64'], files })
    },
  }),
  module: async (name) => ({
    item: [`${REGISTRY_HOST}/acme/${name}/aws`, '1.0.0'],
    republish: async (text) =>
      publishModuleFiles(testbed.origin, `acme/${name}/aws`, '1.0.0', { 'main.tf': `# ${text}` }),
  }),
  async tag(name) {
    const repository = await testbed.publish(name)
    return {
      item: [getGitItemName(name), 'v1.0.0'],
      async republish(text) {
        await repository.commit({ 'main.tf': `# ${text}` })
        repository.git('tag', '--force', '--annotate', '--message=again', 'v1.0.0')
      },
    }
  },
}

async function refresh(...args: string[]) {
  const { code, stdout, stderr } = await runAdminCommand(mirror, 'refresh', ...args)
  const output = stdout + stderr
  return { code, output, options: /--accept --offer \w+/.exec(output)?.[0].split(' ') ?? [] }
}

/** Caches a release, and then changes it at the origin. */
async function cacheAndChange(kind: string, name: string): Promise<Release> {
  const release = await RELEASES[kind]?.(name)
  if (release === undefined) throw new Error(`unknown kind: ${kind}`)
  await release.republish('first')
  expect(await runAdminCommand(mirror, 'warm', release.item.join('@').replace('@v', '?ref=v'))).toMatchObject({
    code: 0,
  })
  await release.republish('reviewed')
  return release
}

describe.skipIf(findGitHttpBackend() === undefined)('refresh --accept --offer', () => {
  beforeAll(async () => {
    testbed = opened.use(await GitTestbed.open())
    mirror = opened.use(await testbed.start())
  })
  afterEach(() => testbed.origin.reset())
  afterAll(() => opened.disposeAsync())

  test.each(Object.keys(RELEASES))(
    'takes only the change of a %s that was shown, also after a restart',
    async (kind) => {
      const { item, republish } = await cacheAndChange(kind, kind)
      const shown = await refresh(...item)
      await republish('not reviewed')

      const rejected = await refresh(...item, ...shown.options)
      expect(rejected.code, rejected.output).toBe(1)
      expect(rejected.options).not.toEqual(shown.options)
      await mirror.restart()
      expect(await refresh(...item)).toMatchObject({ code: 1, options: rejected.options })

      const replaced = { code: 0, output: expect.stringContaining('replaced') }
      expect(await refresh(...item, ...rejected.options)).toMatchObject(replaced)
    },
  )

  test.each([
    ['provider', 'sums'],
    ['module', 'module-download'],
  ] as const)(
    'fetches a %s once, so that the origin cannot show one change and deliver another',
    async (kind, request) => {
      const { item } = await cacheAndChange(kind, `once-${kind}`)
      const { options } = await refresh(...item)
      testbed.origin.reset()
      expect(await refresh(...item, ...options)).toMatchObject({ code: 0 })
      expect(testbed.origin.count(request)).toBe(1)
    },
  )

  test("a repository's refresh prints the command that accepts each moved tag", async () => {
    const { item } = await cacheAndChange('tag', 'listed')
    const [, command = ''] = /terramirror refresh (.* --offer .*)/.exec((await refresh(item[0])).output) ?? []
    const args = command.replaceAll("'", '').split(' ')
    expect(await refresh(...args.with(1, 'v1.0.O'))).toMatchObject({ code: 1 })
    expect(await refresh(...args)).toMatchObject({ code: 0, output: expect.stringContaining('replaced') })
  })

  test('an offer is rejected without accept or a version, and so is an empty one, as from an unset variable', async () => {
    const { item } = await cacheAndChange('module', 'unset')
    const [address, version] = item
    const { options } = await refresh(...item)
    expect(await refresh(...item, ...options.slice(1))).toMatchObject({ code: 2 })
    for (const rest of [{ version }, { accept: true }]) {
      const body = { address, offer: options[2], ...rest }
      expect(await requestAdmin(mirror, '/refresh', { method: 'POST', body })).toMatchObject({ status: 400 })
    }
    expect((await refresh(...item, '--accept', '--offer=')).code).not.toBe(0)
    expect(await refresh(...item)).toMatchObject({ code: 1, options })
  })
})
