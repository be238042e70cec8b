import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { request } from 'node:https'
import { connect } from 'node:tls'
import { gzipSync } from 'node:zlib'
import { pack } from 'tar-stream'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { openDownload } from '../../../fixtures/download.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { createMemoryCgroup } from '../../../fixtures/memory-cgroup.ts'
import { type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { bufferBody, jsonReply } from '../../../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { prefers } from '../../../prerequisites.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'

const MIB = 1024 * 1024
const CACHED = ['acme/cached', '1.0.0', 'linux_amd64'] as const
/** These loads take minutes of CPU time, so they are for `npm run test:large`. */
const HEAVY = process.env.HEAVY !== undefined

let testbed: GitTestbed
let commit: string
let sha256: string

beforeAll(async () => {
  testbed = await GitTestbed.open()
  // Both are more than the kernel buffers for a client that does not read.
  const release = await testbed.origin.publish({
    provider: CACHED[0],
    version: CACHED[1],
    platforms: [CACHED[2]],
    archiveBytes: 6 * MIB,
  })
  sha256 = release.package(CACHED[2]).sha256
  const repository = await testbed.publish('net', { data: randomBytes(6 * MIB).toString('base64') })
  commit = (await repository.git('rev-parse', 'HEAD')).trim()
})
afterAll(() => testbed[Symbol.asyncDispose]())

/** Resolves to the statuses of its requests. Clients that do not read stay connected until `clients` is disposed of. */
type Load = (mirror: SpawnedMirror, clients: DisposableStack) => Promise<number[]>

function times<T>(count: number, create: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => create(index))
}

async function statusesOf(count: number, send: (index: number) => Promise<{ status: number }>): Promise<number[]> {
  return (await Promise.all(times(count, send))).map(({ status }) => status)
}

function gitFetch(haves = ''): string {
  return `0012command=fetch\n00010010no-progress\n0032want ${commit}\n${haves}0009done\n0000`
}

/** Does not read the response. */
function postGit({ url, caPem: ca }: SpawnedMirror, body: string, clients: DisposableStack) {
  const type = 'application/x-git-upload-pack-request'
  const headers = { 'content-type': type, 'content-encoding': 'gzip', 'git-protocol': 'version=2' }
  const sent = request(`${url}git/${REGISTRY_HOST}/git/acme/net.git/git-upload-pack`, {
    method: 'POST',
    ca,
    agent: false,
    headers,
  })
  clients.defer(() => sent.destroy())
  return new Promise<{ status: number }>((resolve, reject) => {
    sent.on('response', (response) => resolve({ status: response.on('error', () => undefined).statusCode ?? 0 }))
    sent.on('error', reject).end(gzipSync(body, { level: 1 }))
  })
}

/** Starts six jobs, and cancels them once each is queued, or has parsed its files and waits for a download. */
async function holdJobs(mirror: SpawnedMirror, name: string, request: object): Promise<number[]> {
  const provider = `acme/${name}`
  await testbed.origin.publish({ provider, version: '1.0.0', platforms: [CACHED[2]] })
  using _stall = testbed.origin.fault({ kind: 'archive', provider }, { trickle: 1 })
  const ids: string[] = []
  const statuses: number[] = []
  for (let index = 0; index < 6; index++) {
    const body = { providers: [provider], platforms: [CACHED[2]], ...request }
    const { status, json } = await requestAdmin(mirror, '/warm', { method: 'POST', body })
    statuses.push(status)
    if (status === 202) ids.push(json.id)
  }
  const isWaiting = async (id: string): Promise<boolean> => {
    const { state, outcomes, items } = (await requestAdmin(mirror, `/jobs/${id}`)).json
    expect(outcomes.failed, JSON.stringify(items)).toBe(0)
    return state === 'queued' || items.some(({ item }: { item: string }) => item.includes(`${provider} `))
  }
  for (const id of ids) await expect.poll(() => isWaiting(id), { timeout: 400_000, interval: 1_000 }).toBe(true)
  for (const id of ids.toReversed()) await requestAdmin(mirror, `/jobs/${id}`, { method: 'DELETE' })
  return statuses
}

const LOADS: Readonly<Record<string, Load>> = {
  'admin requests of 30 MB': (mirror) => {
    const lockFiles = times(30, () => `# ${'x'.repeat(999_000)}\n`)
    const bodies = [true, false].map((dryRun) => JSON.stringify({ dryRun, lockFiles }))
    return statusesOf(8, (index) => requestAdmin(mirror, '/warm', { method: 'POST', body: bodies[index % 2] }))
  },
  'admin requests with millions of values': async (mirror) => {
    const body = `{"providers":[${'{},'.repeat(5_000_000)}{}]}`
    const statuses = await statusesOf(2, () => requestAdmin(mirror, '/warm', { method: 'POST', body }))
    return statuses.filter((status) => status !== 400)
  },
  'dense configuration files': (mirror) => {
    const files = times(10, (index) => [`file${index}.tf`, `locals {\n a${index} = [${'1,'.repeat(490_000)}]\n}\n`])
    const body = { dryRun: true, configuration: Object.fromEntries(files) }
    return statusesOf(1, () => requestAdmin(mirror, '/warm', { method: 'POST', body }))
  },
  'jobs with dense configuration files': (mirror) => {
    const files = times(3, (index) => [`file${index}.tf`, `locals {\n a${index} = [${'1,'.repeat(490_000)}]\n}\n`])
    return holdJobs(mirror, 'dense', { configuration: Object.fromEntries(files) })
  },
  'jobs with 15 MB of modules': (mirror) => {
    const locals = times(10_000, (index) => `locals {\n  name${index} = "${'word '.repeat(12)}\${var.name}"\n}\n`)
    const modules = times(15, (index) => `acme/wide${index}/aws`)
    for (const module of modules) publishModuleFiles(testbed.origin, module, '1.0.0', { 'main.tf': locals.join('') })
    return holdJobs(mirror, 'wide', { modules })
  },
  'module lists of 30 MB': (mirror) => {
    const providers = [{ name: 'aws', namespace: '', source: 'hashicorp/aws', version: '>= 5.0' }]
    const submodules = times(400, (index) => ({ path: `modules/m${index}`, providers, dependencies: [] }))
    const reply = jsonReply(200, {
      modules: [{ versions: times(600, (patch) => ({ version: `1.0.${patch}`, submodules })) }],
    })
    return statusesOf(8, (index) => {
      testbed.origin.page(REGISTRY_HOST, `/v1/modules/acme/large${index}/aws/versions`, reply)
      return mirror.request(`/v1/modules/${REGISTRY_HOST}/acme/large${index}/aws/versions`)
    })
  },
  'provider lists of 4 MB': (mirror) => {
    const platforms = times(20, (index) => ({ os: 'linux', arch: `arch${index}` }))
    const reply = jsonReply(200, { versions: times(6_000, (patch) => ({ version: `1.0.${patch}`, platforms })) })
    return statusesOf(16, (index) => {
      testbed.origin.page(REGISTRY_HOST, `/v1/providers/acme/large${index}/versions`, reply)
      return mirror.index(`acme/large${index}`)
    })
  },
  'modules to unpack': async (mirror) => {
    const tar = pack()
    for (let index = 0; index < 500; index++) tar.entry({ name: `file${index}.tf` }, '# nothing')
    tar.finalize()
    const body = bufferBody(gzipSync(Buffer.concat(await Array.fromAsync(tar as AsyncIterable<Buffer>))))
    testbed.origin.page(REGISTRY_HOST, '/module.tar.gz', { status: 200, headers: {}, body })
    return await statusesOf(8, (index) => {
      testbed.origin.publishModule({ module: `acme/small${index}/aws`, version: '1.0.0', location: '/module.tar.gz' })
      return mirror.request(`/v1/modules/${REGISTRY_HOST}/acme/small${index}/aws/1.0.0/archive/module.tar.gz`)
    })
  },
  'git requests of 16 MB': (mirror, clients) =>
    statusesOf(24, (index) => {
      const haves = `0032have ${String(index).padStart(40, 'a')}\n`.repeat(320_000)
      return postGit(mirror, gitFetch(haves), clients)
    }),
  'stalled clones': (mirror, clients) => statusesOf(80, () => postGit(mirror, gitFetch(), clients)),
  'stalled downloads': (mirror, clients) =>
    statusesOf(600, async () => {
      const download = await openDownload(mirror, mirror.archivePath(...CACHED))
      download.pause()
      return clients.adopt(download, () => download.abort())
    }),
  'idle connections': async ({ url, caPem: ca }, clients) => {
    for (let count = 0; count < 1_500; count++) {
      const socket = connect({ port: Number(new URL(url).port), ca })
      clients.defer(() => socket.destroy())
      await once(socket, 'secureConnect')
      socket.on('error', () => undefined)
    }
    return []
  },
}

type Case = [limitMib: number, name: string, loads: Load[]]

const CASES: Case[] = [
  // The limit of the manifests. Whether all loads fit in 512 MiB depends on when garbage is collected.
  [1024, 'all loads at once', Object.values(LOADS)],
  ...Object.entries(LOADS).map(([name, load]): Case => [512, name, [load]]),
]

test.runIf(HEAVY).for(CASES)(
  'with %i MiB of memory, the mirror still serves cached providers when overloaded by %s',
  { timeout: 600_000 },
  async ([limitMib, name, loads], { skip }) => {
    await using cgroup = await createMemoryCgroup(limitMib * MIB).catch((error: Error) => {
      prefers(`permission to create a cgroup (${error.message})`, false)
      return skip()
    })
    const program = cgroup.wrap([
      'env',
      'MALLOC_ARENA_MAX=2',
      process.execPath,
      '--max-semi-space-size=2',
      PROGRAM_ENTRY_POINT,
    ])
    await using ended = new AsyncDisposableStack()
    // The usual temporary directory can be a tmpfs, whose files would count against the limit.
    const directory = ended.adopt(await mkdtemp('/var/tmp/test-overload-'), (path) => rm(path, { recursive: true }))
    // Git outlives a killed mirror for a moment.
    ended.defer(() => expect.poll(() => cgroup.processes()).toEqual([]))
    const options = testbed.options({ log: { level: 'warn', format: 'json' } })
    await using mirror = await spawnMirror({ ...options, program, directory })
    const download = async () => await (await openDownload(mirror, mirror.archivePath(...CACHED))).end
    await expect.poll(download, { timeout: 120_000 }).toMatchObject({ sha256 })
    await mirror.request(`/git/${REGISTRY_HOST}/git/acme/net.git/info/refs?service=git-upload-pack`)

    using clients = new DisposableStack()
    const statuses = await Promise.all(loads.map((load) => load(mirror, clients))).catch((cause: unknown) => {
      throw new Error(`a request broke; the mirror's log ends with ${mirror.logText.slice(-2_000)}`, { cause })
    })
    // On a busy machine, a list takes longer than a client waits.
    const unexpected = statuses.flat().filter((status) => ![200, 202, 503, 504].includes(status))
    expect(
      unexpected,
      JSON.stringify(mirror.logLines.filter(({ status }) => unexpected.includes(Number(status)))),
    ).toEqual([])
    expect((await mirror.version(CACHED[0], CACHED[1])).status).toBe(200)
    expect(await download()).toMatchObject({ sha256 })
    const peak = /^VmHWM:\s+(.*)$/m.exec(await readFile(`/proc/${mirror.child.pid}/status`, 'utf8'))?.[1]
    console.info(
      `${name}: the server's peak was ${peak}; statuses ${statuses.map((each) => [...new Set(each)].join('/'))}`,
    )
  },
)
