import { awaitUnlessAborted } from '../base/concurrency/await-unless-aborted.ts'
import { getErrorMessage, isMirrorError } from '../base/errors.ts'
import { redactUrl } from '../base/redaction.ts'
import type { UpstreamRequestContext } from '../server/upstream/provider-upstream.ts'
import { AttemptFailed, toUpstreamError } from '../server/upstream/upstream-errors.ts'
import { parseModuleAddress } from '../terraform/protocol/module-address.ts'
import { parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { chooseVersion, createReleaseQuery, type DoctorRegistryCheckInputs, getOriginRemedy } from './registry.ts'

/* The public registries link to files on other hosts, which a firewall must allow too. These checks only warn. */

/** A small module that both public registries have. */
const MODULE = { namespace: 'hashicorp', name: 'subnets', targetSystem: 'cidr' }

/** Reads the first bytes of a provider's newest archive. */
export function diagnoseArchiveDownload(
  inputs: DoctorRegistryCheckInputs,
  signal: AbortSignal,
): Promise<DoctorFinding> {
  const { origin, upstream, provider } = inputs
  return runDownloadCheck(inputs, 'archive', signal, async (request) => {
    const address = parseProviderAddressText(`${origin.hostname}/${provider}`)
    const listed = chooseVersion((await upstream.versions(address, request)).versions)
    if (listed === undefined) throw new Error(`it lists no version of ${provider}`)
    const { platforms } = await upstream.release(createReleaseQuery(address, listed, request.signal), request)
    const [metadata] = platforms
    if (metadata?.kind === 'failed') throw metadata.error
    if (metadata?.kind !== 'published') throw new Error(`it has no archive of ${provider} ${listed.version}`)
    // Anything else is read to its end, where the download recognizes a block page.
    for await (const chunk of await upstream.openArchive(metadata, request)) {
      const isZip = chunk.kind === 'bytes' && chunk.bytes.toString('latin1', 0, 2) === 'PK'
      if (isZip) return `the mirror can download ${provider} from ${new URL(metadata.archiveUrl).host}`
    }
    throw new Error(`${redactUrl(metadata.archiveUrl)} is not a zip file`)
  })
}

/** Locates a module, and lists the refs of its repository. If the location is an archive, downloads that instead. */
export function diagnoseModuleDownload(inputs: DoctorRegistryCheckInputs, signal: AbortSignal): Promise<DoctorFinding> {
  const { origin, modules } = inputs
  return runDownloadCheck(inputs, 'module', signal, async (request) => {
    const address = parseModuleAddress({ hostname: origin.hostname, ...MODULE })
    const name = Object.values(MODULE).join('/')
    const listed = chooseVersion((await modules.versions(address, request)).versions)
    if (listed === undefined) throw new Error(`it lists no version of ${name}`)
    const location = await modules.locate(address, listed.spelling, request)
    const { source } = location
    try {
      if (source.kind === 'git') {
        // The registries name a commit, which is resolved without a request.
        await modules.currentCommit({ ...location, source: { ...source, ref: undefined } }, request)
      } else {
        await using _files = await modules.open(location, request)
      }
    } catch (error) {
      // The reason of the signal names no host.
      throw isMirrorError(error) ? error : toUpstreamError(error, { url: source.url, signal: request.signal })
    }
    return `the mirror can read ${name} at ${source.url.host}`
  })
}

/** `download` returns the text for its success. */
async function runDownloadCheck(
  { origin: { hostname }, metadataTimeoutMs }: DoctorRegistryCheckInputs,
  subject: string,
  signal: AbortSignal,
  download: (request: UpstreamRequestContext) => Promise<string>,
): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(`origin ${hostname}: ${subject}`)
  try {
    const request = { signal: AbortSignal.any([signal, AbortSignal.timeout(2 * metadataTimeoutMs)]), hops: [] }
    return report.ok(await awaitUnlessAborted(download(request), signal))
  } catch (error) {
    if (isMirrorError(error) && error.is('PROVIDER_NOT_FOUND', 'MODULE_NOT_FOUND')) return report.skipped(error.message)
    // If the time ran out between two attempts, as it does in a rate limit, the last attempt has the reason.
    const failure = isMirrorError(error) && error.cause instanceof AttemptFailed ? error.cause.failure : error
    return report.warning(getErrorMessage(failure), getOriginRemedy(failure, hostname))
  }
}
