import { startOrigin } from '../test/fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../test/fixtures/origin/origin-key.ts'
import type { OriginRequestKind } from '../test/fixtures/origin/origin-request.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'

/**
 * The demo's origin registry, a child process controlled by IPC messages. It publishes two providers, each signed with
 * its own key, and reports the requests that it receives. It exits with the demo.
 */

/** The message that the origin sends once it is listening. */
export interface OriginReadyMessage {
  /** `127.0.0.1:PORT`. */
  readonly address: string
  readonly host: string
  readonly caPem: string
  readonly published: readonly PublishedVersionInfo[]
}

export interface PublishedVersionInfo {
  readonly provider: string
  readonly version: string
  readonly platforms: readonly string[]
  readonly keyId: string
}

export interface ReceivedOriginRequest {
  readonly kind: OriginRequestKind
  readonly provider?: string
  readonly version?: string
  readonly platform?: string
  readonly status?: number
}

/** `requests` returns the requests so far. `tamper` publishes a new version and corrupts its archives. */
export type OriginCommand = 'requests' | 'tamper'

const HOST = 'registry.example.test'
/** The second provider's other platform, besides this machine's. */
const OTHER_PLATFORM = CURRENT_PLATFORM === 'darwin_arm64' ? 'linux_amd64' : 'darwin_arm64'
/** The size of the second provider's binary, large enough to be worth showing. */
const GADGET_BYTES = 6_000_000

const origin = await startOrigin({ hosts: [HOST] })
const gadgetKey = await createOriginSigningKey({ userId: 'Gadget Works <release@gadget.example>' })
const widget = { provider: 'acme/widget', key: origin.key, platforms: listPlatforms('linux_arm64', 'windows_amd64') }
const gadget = { provider: 'acme/gadget', key: gadgetKey, platforms: listPlatforms() }

process.on('message', ({ id, order }: { id: number; order: OriginCommand }) => {
  void runCommand(order).then((result) => process.send?.({ id, result }))
})
process.once('disconnect', () => void origin[Symbol.asyncDispose]())

const published = [await publish(widget, '1.0.0'), await publish({ ...gadget, archiveBytes: GADGET_BYTES }, '0.3.0')]
process.send?.({ address: origin.address, host: HOST, caPem: origin.caPem, published } satisfies OriginReadyMessage)

function listPlatforms(...more: string[]): string[] {
  return [...new Set([CURRENT_PLATFORM, OTHER_PLATFORM, ...more])]
}

async function publish(
  what: typeof widget & { archiveBytes?: number },
  version: string,
): Promise<PublishedVersionInfo> {
  const release = await origin.publish({ ...what, version })
  const platforms = release.packages.map(({ platform }) => platform)
  return { provider: what.provider, version, platforms, keyId: what.key.keyId }
}

async function runCommand(order: OriginCommand): Promise<PublishedVersionInfo | ReceivedOriginRequest[]> {
  if (order === 'tamper') {
    const facts = await publish(widget, '1.1.0')
    origin.fault({ kind: 'archive', provider: facts.provider, version: facts.version }, { wrongBytes: true })
    return facts
  }
  return origin.requests.map(({ kind, provider, version, platform, status }) => ({
    kind,
    ...(provider === undefined ? {} : { provider }),
    ...(version === undefined ? {} : { version }),
    ...(platform === undefined ? {} : { platform }),
    ...(status === undefined ? {} : { status }),
  }))
}
