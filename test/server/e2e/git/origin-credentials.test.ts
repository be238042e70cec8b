import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { startForwardProxy, type TestForwardProxy } from '../../../fixtures/proxy-fixture.ts'

const FORGE = 'cdn.example.test'
const OTHER = 'other.example.test'
const FILES = { 'main.tf': '# net\n' }
const ready = findGitHttpBackend() !== undefined

let opened: AsyncDisposableStack
let origin: TestOrigin
let proxy: TestForwardProxy
let mirror: TestMirror
let count = 0

beforeAll(async () => {
  if (!ready) return
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin())
  // Routes every host to the test origin.
  proxy = opened.use(await startForwardProxy(origin.port))
  const net = opened.use(await TestGitRepository.create())
  await net.commit(FILES, { tag: 'v1.0.0' })
  origin.serveGit('acme/net', { path: net.path })
  mirror = opened.use(
    await startMirror({
      origin,
      config: {
        upstream: { retries: 0, proxy: `http://127.0.0.1:${proxy.port}` },
        origins: { [REGISTRY_HOST]: { useHostCredentials: true } },
        hosts: { [FORGE]: { token: 'planted' } },
      },
    }),
  )
})
afterAll(async () => {
  if (ready) await opened.disposeAsync()
})
beforeEach(() => {
  if (ready) origin.reset()
})

/** Fetches a new module from the public repository. */
async function fetchNet(): Promise<Record<string, string>> {
  count += 1
  const module = `acme/net${count}/aws`
  origin.publishModule({ module, version: '1.0.0', location: `git::https://${FORGE}/git/acme/net.git?ref=v1.0.0` })
  return await fetchModuleFiles(mirror, module, '1.0.0')
}

/** The `Authorization` headers that a host got from git. */
function loginsAt(host: string): Set<string | undefined> {
  const requests = origin.requests.filter((request) => request.kind === 'git' && request.host === host)
  return new Set(requests.map(({ headers }) => headers.authorization))
}

const login = `Basic ${btoa('x-access-token:planted')}`

describe.skipIf(!ready)("the mirror's git requests to origins", () => {
  test('git sends the configured token with every request, even for public repositories', async () => {
    expect(await fetchNet()).toEqual(FILES)
    expect(loginsAt(FORGE)).toEqual(new Set([login]))
  })

  test('git follows a redirect to another host without sending the token', async () => {
    const redirect = `https://${OTHER}/git/acme/net.git/info/refs?service=git-upload-pack`
    using _away = origin.fault({ kind: 'git', host: FORGE }, { redirect })
    expect(await fetchNet()).toEqual(FILES)
    expect(loginsAt(OTHER)).toEqual(new Set([undefined]))
    expect(loginsAt(FORGE)).toContain(login)
  })

  test('git fetches a public repository even if the configured token is rejected', async () => {
    using rejected = origin.fault(
      { kind: 'git', when: ({ headers }) => headers.authorization !== undefined },
      { status: 401 },
    )
    expect(await fetchNet()).toEqual(FILES)
    expect(rejected.hitCount).toBeGreaterThan(0)
  })

  test.each([
    ['status 429', { status: 429 }],
    ["GitHub's error message", { contentType: 'application/x-git-upload-pack-advertisement', body: githubLimit() }],
  ])('git waits out a rate limit that the host signals with %s', async (_, response) => {
    using limit = origin.fault({ kind: 'git', times: 2 }, response)
    expect(await fetchNet()).toEqual(FILES)
    expect(limit.hitCount).toBe(2)
  })
})

function githubLimit(): string {
  const line = (text: string): string => (text.length + 4).toString(16).padStart(4, '0') + text
  const message = 'GitHub is temporarily limiting some unauthenticated downloads. Please retry later or authenticate.'
  return `${line('# service=git-upload-pack\n')}0000${line(`ERR ${message}`)}`
}
