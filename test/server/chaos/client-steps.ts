import type { ChaosRun } from './chaos.ts'
import { pickPublishedProvider, pickRandomPlatform, pickRandomRequest, pickRequestForProvider } from './choices.ts'
import { type ChaosRequest, toOriginRequestScope } from './request.ts'
import type { ChaosStep } from './step.ts'

const BACKGROUND = 0.35
const LEAVE = 0.3

/** What clients do. */
export const CLIENT_CHAOS_STEPS: Readonly<Record<string, ChaosStep>> = {
  index: { weight: 150, run: (chaos) => sendRandomRequest(chaos, 'index') },
  document: { weight: 190, run: (chaos) => sendRandomRequest(chaos, 'document') },
  archive: { weight: 180, run: (chaos) => sendRandomRequest(chaos, 'archive') },
  head: { weight: 40, run: (chaos) => sendRandomRequest(chaos, 'archive', { method: 'HEAD' }) },
  range: {
    weight: 60,
    run: (chaos) => sendRandomRequest(chaos, 'archive', { headers: { range: chooseRange(chaos) } }),
  },
  conditional: { weight: 20, run: sendConditionalRequest },
  'burst on one archive': { weight: 40, run: (chaos) => burst(chaos, 'archive') },
  'burst on one document': { weight: 15, run: (chaos) => burst(chaos, 'document') },
  'burst on one index': { weight: 8, run: (chaos) => burst(chaos, 'index') },
  'client that leaves': { weight: 30, run: disconnectEarly },
  'slow client': {
    weight: 10,
    run: (chaos) => sendRandomRequest(chaos, 'archive', { pauseMs: chaos.random.int(20, 300) }),
  },
  install: { weight: 40, run: install },
  hostile: { weight: 25, run: sendHostileRequest },
  stranger: { weight: 20, run: sendMistakenRequest },
  health: { weight: 8, run: checkHealth },
}

async function sendRandomRequest(
  chaos: ChaosRun,
  route: ChaosRequest['route'],
  options: Record<string, unknown> = {},
): Promise<void> {
  await chaos.requestAndCheck(pickRandomRequest(chaos, route), {
    ...options,
    background: chaos.random.chance(BACKGROUND),
  })
}

/** Like a real client, requests the version list, one VERSION.json, and the archive that it links to. */
async function install(chaos: ChaosRun): Promise<void> {
  const provider = pickPublishedProvider(chaos)
  await chaos.requestAndCheck({ route: 'index', provider, foreign: false, version: undefined, platform: undefined })
  const request = pickRequestForProvider(chaos, 'document', provider)
  const document = await chaos.requestAndCheck(request)
  const { version } = request
  if (document?.status !== 200 || version === undefined) return
  const { archives } = JSON.parse(document.body.toString()) as { archives: Record<string, { url: string }> }
  // Which platforms there are depends on timing; which one is wanted does not.
  const platform = pickRandomPlatform(chaos, version)
  const link = archives[platform]?.url
  if (link === undefined) return
  const path = new URL(link, `https://mirror.test/providers/${provider.name}/${version.version}.json`).pathname
  await chaos.requestAndCheck({ ...request, route: 'archive', platform }, { path })
}

async function sendConditionalRequest(chaos: ChaosRun): Promise<void> {
  const request = pickRandomRequest(chaos, 'archive')
  const { version, platform = '' } = request
  const digest = version?.editions.at(-1)?.content.archives.get(platform)?.digest ?? '0'.repeat(64)
  const header = chaos.random.pick(['if-none-match', 'if-range'])
  const range = header === 'if-range' ? { range: chooseRange(chaos) } : {}
  await chaos.requestAndCheck(request, { headers: { [header]: `"${digest}"`, ...range } })
}

/** Sends many identical requests, and aborts some. Without faults, the origin gets at most one archive request. */
async function burst(chaos: ChaosRun, route: ChaosRequest['route']): Promise<void> {
  const { random, world, mirror } = chaos
  const request = pickRandomRequest(chaos, route)
  const from = performance.now()
  const before = world.archiveRequests(request)
  const clients = Array.from({ length: random.int(5, 20) }, () => {
    const leaves = random.chance(LEAVE) ? { leaveAfterMs: random.int(0, 120) } : {}
    return chaos.requestAndCheck(request, leaves)
  })
  const responses = await Promise.all(clients)
  const span = { from, to: performance.now() }
  const conditions = mirror.getConditions(span)
  const alone = world.faults.count === 0 && world.faults.findAffecting(toOriginRequestScope(request), span).length === 0
  const good = responses.every((response) => response?.left || response?.status === 200)
  const calm =
    alone && good && !conditions.disturbed && !conditions.unwritable && request.version?.editions.length === 1
  const count = world.archiveRequests(request) - before
  if (calm && count > 1)
    chaos.fail(`the origin was asked ${count} times for one archive: ${responses.map((each) => each?.status)}`, request)
}

async function disconnectEarly(chaos: ChaosRun): Promise<void> {
  const { random } = chaos
  const options = random.pick([
    { leaveAfterBytes: random.int(0, 60_000) },
    { leaveAfterMs: random.int(0, 60) },
    { pauseMs: 50, leaveAfterMs: random.int(60, 200) },
  ])
  await chaos.requestAndCheck(pickRandomRequest(chaos, 'archive'), {
    ...options,
    background: random.chance(BACKGROUND),
  })
}

const HOSTILE = [
  '/providers/registry.example.test/..%2f..%2fetc/passwd/index.json',
  '/providers/registry.example.test/acme/%2e%2e/index.json',
  '/providers/registry.example.test/acme/wid%00get/index.json',
  '/providers/registry.example.test/acme/wid%5cget/1.0.0.json',
  '/providers/127.0.0.1/acme/widget/index.json',
  '/providers/registry.example.test/acme/widget/1.0.0%00.json',
  '/providers/registry.example.test/acme/widget/../widget/index.json',
  `/providers/registry.example.test/${'a'.repeat(200)}/widget/index.json`,
  `/providers/registry.example.test/acme/widget/${'1'.repeat(3_000)}.json`,
  '/providers/registry.example.test/acme/widget/1.0.0/linux_amd64%00/x.zip',
  '/providers/user:pass@registry.example.test/acme/widget/index.json',
] as const

async function sendHostileRequest(chaos: ChaosRun): Promise<void> {
  await chaos.expectStatus(chaos.random.pick(HOSTILE), [400])
}

/** Mistakes of honest clients: path, method, expected statuses. */
const MISTAKEN_REQUESTS: readonly [path: string, method: string, status: number][] = [
  ['/providers/registry.example.test/acme/widget/latest.json', 'GET', 200],
  ['/providers/registry.example.test/-/aws/index.json', 'GET', 404],
  ['/providers/registry.example.test/acme/wid--get/index.json', 'GET', 404],
  ['/providers/registry.example.test/acme/widget/1.0.0/LINUX_amd64/x.zip', 'GET', 404],
  ['/providers/registry.example.test/acme/widget/v1/linux_amd64/x.zip', 'GET', 404],
  ['/v1/providers/acme/widget/versions', 'GET', 404],
  ['/registry.example.test/acme/widget/index.json', 'GET', 404],
  ['/nothing', 'GET', 404],
  ['/providers/registry.example.test/acme/widget/index.json', 'POST', 405],
  ['/providers/registry.example.test/acme/widget/1.0.0.json', 'DELETE', 405],
]

async function sendMistakenRequest(chaos: ChaosRun): Promise<void> {
  const [path, method, status] = chaos.random.pick(MISTAKEN_REQUESTS)
  const response = await chaos.expectStatus(path, [status], { method })
  if (status === 200 && response.body.toString() !== '{"archives":{}}') chaos.fail(`${path} is not an empty document`)
}

async function checkHealth(chaos: ChaosRun): Promise<void> {
  await chaos.expectStatus(chaos.random.pick(['/healthz', '/readyz', '/metrics', '/']), [200])
}

function chooseRange({ random }: ChaosRun): string {
  const start = random.int(0, 400)
  return random.pick([
    `bytes=${start}-`,
    `bytes=${start}-${start + random.int(0, 500)}`,
    `bytes=-${random.int(1, 400)}`,
    'bytes=0-0',
    'bytes=0-10,20-30',
    'bytes=99999999-',
    'lines=1-2',
  ])
}
