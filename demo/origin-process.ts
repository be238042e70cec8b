import { startOrigin } from '../test/fixtures/origin/origin.ts'
import { createZipArchive } from '../test/fixtures/origin/provider-archive.ts'
import { fileReply } from '../test/fixtures/origin/reply.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'

/**
 * The demo's origin registry, a child process controlled by IPC messages. It publishes two signed providers and a
 * module. Any message makes it publish a tampered version, which it reports. It exits with the demo.
 */

/** The message that the origin sends once it is listening. */
export interface OriginReadyMessage {
  /** `127.0.0.1:PORT`. */
  readonly address: string
  readonly host: string
  readonly caPem: string
  /** The key that signs the providers. */
  readonly keyId: string
  readonly published: Readonly<Record<'widget' | 'gadget' | 'net', PublishedItem>>
}

/** One version of a provider or module. */
export interface PublishedItem {
  readonly kind: 'provider' | 'module'
  /** The address without the host, such as `acme/widget` or `acme/net/aws`. */
  readonly name: string
  /** The address with the host. */
  readonly source: string
  readonly version: string
  /** The `h1:` hash of its files, for this machine's platform. */
  readonly h1: string | undefined
}

const HOST = 'registry.example.test'
/** The size of the warmed provider's binary, large enough to be worth showing. */
const GADGET_BYTES = 6_000_000

const origin = await startOrigin({ hosts: [HOST] })

process.on('message', () => void publishTamperedVersion().then((item) => process.send?.(item)))
process.once('disconnect', () => void origin[Symbol.asyncDispose]())

process.send?.({
  address: origin.address,
  host: HOST,
  caPem: origin.caPem,
  keyId: origin.key.keyId,
  published: {
    widget: await publishProvider('acme/widget', '1.0.0'),
    gadget: await publishProvider('acme/gadget', '0.3.0', GADGET_BYTES),
    net: await publishModule('acme/net/aws', '1.0.0'),
  },
} satisfies OriginReadyMessage)

async function publishProvider(name: string, version: string, bytes?: number): Promise<PublishedItem> {
  const platforms = [CURRENT_PLATFORM]
  const release = await origin.publish({ provider: name, version, platforms, archiveBytes: () => bytes })
  return { kind: 'provider', name, source: `${HOST}/${name}`, version, h1: release.package(CURRENT_PLATFORM).h1 }
}

async function publishModule(name: string, version: string): Promise<PublishedItem> {
  const { body, sha256, h1 } = await createZipArchive({ 'main.tf': Buffer.from('output "name" { value = "net" }\n') })
  const location = '/files/module.zip'
  origin.page(HOST, location, fileReply(body, sha256))
  origin.publishModule({ module: name, version, location })
  return { kind: 'module', name, source: `${HOST}/${name}`, version, h1 }
}

async function publishTamperedVersion(): Promise<PublishedItem> {
  const [provider, version] = ['acme/widget', '1.1.0']
  origin.fault({ kind: 'archive', provider, version }, { wrongBytes: true })
  return publishProvider(provider, version)
}
