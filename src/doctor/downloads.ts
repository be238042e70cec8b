import { awaitUnlessAborted } from '../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../base/concurrency/deadline.ts'
import { getErrorMessage, hasErrorCode, isMirrorError } from '../base/errors.ts'
import { redactUrl } from '../base/redaction.ts'
import { AttemptFailed, abortedUpstreamRequestError } from '../server/upstream/http/upstream-errors.ts'
import type { UpstreamRequestContext } from '../server/upstream/provider-upstream.ts'
import { parseModuleAddress } from '../terraform/protocol/module-address.ts'
import { parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { chooseVersion, createReleaseQuery, type DoctorRegistryCheckInputs, getOriginRemedy } from './registry.ts'

/* The public registries link to files on other hosts, which a firewall must allow too. These checks only warn. */

/** A small module that both public registries have. */
const MODULE = { namespace: 'hashicorp', name: 'subnets', targetSystem: 'cidr' }
const PROVIDER_ON_GITHUB = 'integrations/github'
/** How long an aborted download may take to fail. Only its own error names the host that it was redirected to. */
const ABORT_GRACE_MS = 200

/** Returns the text for its success. It calls `onContact` before it leaves the registry for another host. */
type Download = (request: UpstreamRequestContext, onContact: (url: URL) => void) => Promise<string>

/** Reads the first bytes of a provider's newest archive. */
export function diagnoseArchiveDownload(
  inputs: DoctorRegistryCheckInputs,
  signal: AbortSignal,
  subject = 'archive',
): Promise<DoctorFinding> {
  const { origin, upstream, provider } = inputs
  return runDownloadCheck(inputs, subject, signal, async (request, onContact) => {
    const address = parseProviderAddressText(`${origin.hostname}/${provider}`)
    const listed = chooseVersion((await upstream.versions(address, request)).versions)
    if (listed === undefined) throw new Error(`it lists no version of ${provider}`)
    const { platforms, checksums } = await upstream.release(
      createReleaseQuery(address, listed, request.signal),
      request,
    )
    // If the checksums have used up the time, only their error names the host that hangs.
    const sums = checksums[0]?.sums
    if (request.signal.aborted && isMirrorError(sums)) throw sums
    const [metadata] = platforms
    if (metadata?.kind === 'failed') throw metadata.error
    if (metadata?.kind !== 'published') throw new Error(`it has no archive of ${provider} ${listed.version}`)
    onContact(new URL(metadata.archiveUrl))
    // Anything else is read to its end, where the download recognizes a block page.
    for await (const chunk of await upstream.openArchive(metadata, request)) {
      const isZip = chunk.kind === 'bytes' && chunk.bytes.toString('latin1', 0, 2) === 'PK'
      if (isZip) return `the mirror can download ${provider} from ${new URL(metadata.archiveUrl).host}`
    }
    throw new Error(`${redactUrl(metadata.archiveUrl)} is not a zip file`)
  })
}

/** Terraform's registry links to HashiCorp's host only for HashiCorp's providers, and to GitHub for all others. */
export function diagnoseGitHubArchiveDownload(
  inputs: DoctorRegistryCheckInputs,
  signal: AbortSignal,
): Promise<DoctorFinding> {
  return diagnoseArchiveDownload({ ...inputs, provider: PROVIDER_ON_GITHUB }, signal, 'archive on GitHub')
}

/** Locates a module, and lists the refs of its repository. If the location is an archive, downloads that instead. */
export function diagnoseModuleDownload(inputs: DoctorRegistryCheckInputs, signal: AbortSignal): Promise<DoctorFinding> {
  const { origin, modules } = inputs
  return runDownloadCheck(inputs, 'module', signal, async (request, onContact) => {
    const address = parseModuleAddress({ hostname: origin.hostname, ...MODULE })
    const name = Object.values(MODULE).join('/')
    const listed = chooseVersion((await modules.versions(address, request)).versions)
    if (listed === undefined) throw new Error(`it lists no version of ${name}`)
    const location = await modules.locate(address, listed.spelling, request)
    const { source } = location
    onContact(source.url)
    if (source.kind === 'git') {
      // The registries name a commit, which is resolved without a request.
      await modules.currentCommit({ ...location, source: { ...source, ref: undefined } }, request)
    } else {
      await using _files = await modules.open(location, request)
    }
    return `the mirror can read ${name} at ${source.url.host}`
  })
}

async function runDownloadCheck(
  { origin: { hostname }, metadataTimeoutMs }: DoctorRegistryCheckInputs,
  subject: string,
  signal: AbortSignal,
  download: Download,
): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(`origin ${hostname}: ${subject}`)
  try {
    const limit = AbortSignal.any([signal, AbortSignal.timeout(2 * metadataTimeoutMs)])
    return report.ok(await runDownload(download, new URL(`https://${hostname}/`), limit))
  } catch (error) {
    if (hasErrorCode(error, 'PROVIDER_NOT_FOUND', 'MODULE_NOT_FOUND')) return report.skipped(error.message)
    // If the time ran out between two attempts, as it does in a rate limit, the last attempt has the reason.
    const failure = isMirrorError(error) && error.cause instanceof AttemptFailed ? error.cause.failure : error
    return report.warning(getErrorMessage(failure), getOriginRemedy(failure, hostname))
  }
}

/** Ends soon after the signal fires, with an error that names a host. The reason of the signal names none. */
async function runDownload(download: Download, registry: URL, signal: AbortSignal): Promise<string> {
  let url = registry
  const running = download({ signal, hops: [] }, (next) => (url = next))
  try {
    return await awaitUnlessAborted(running, signal)
  } catch (error) {
    if (!signal.aborted) throw error
    const failure = running.catch((reason: unknown) => reason)
    const ownError = (await settledWithin(failure, ABORT_GRACE_MS)) ? await failure : undefined
    throw isMirrorError(ownError) ? ownError : abortedUpstreamRequestError({ url, signal })
  }
}
