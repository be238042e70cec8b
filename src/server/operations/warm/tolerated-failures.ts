import type { RequirementLocation } from '../../../terraform/hcl/requirement-scan.ts'
import type { TerraformOrTofu } from '../../../terraform/protocol/client-configuration.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { FIRST_SIGNED_TERRAGRUNT, findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import { isVersionPinFile } from '../../../terraform/protocol/version-files.ts'
import { compareVersions, parseVersion } from '../../../terraform/protocol/versions/version.ts'
import type { JobItemResult } from '../jobs/job.ts'

/** The mirror's own settings exclude the item, so another attempt would end the same way. */
const NOT_SERVED_CODES = ['ORIGIN_NOT_ALLOWED', 'NOT_CACHED', 'MODULE_SOURCE_REFUSED', 'UPSTREAM_REFUSED']

const PROGRAM_REMEDY = 'If clients install this program from the mirror, pin a release that the mirror can serve.'
export const GUESSED_CLIENT_REMEDIES: Readonly<Record<TerraformOrTofu, string>> = {
  terraform: 'Only Terraform needs this. Name your clients: --for tofu, and --for terraform if you use both.',
  tofu: 'Only OpenTofu needs this. Name your clients: --for terraform, and --for tofu if you use both.',
}

/**
 * Decides which unavailable items are only warnings, because the user may not need them: the programs in version files,
 * and the items of a guessed client. An outage or a failed verification is never tolerated.
 */
export class ToleratedWarmFailures {
  readonly #addresses = new Set<string>()

  /** `items` are the names of all that the request requires. */
  constructor(items: Iterable<string>) {
    for (const item of items) this.#addresses.add(splitItemName(item).address)
  }

  /** The remedy for the warning, or undefined if the failure counts. */
  findRemedy(item: string, origin: RequirementLocation, { outcome, code = '' }: JobItemResult): string | undefined {
    const isNotServed = NOT_SERVED_CODES.includes(code)
    const isNotPublished = outcome === 'notPublished'
    if (isVersionPinFile(origin.file)) {
      const wasNeverSigned = code === 'SIGNATURE_MISSING' && predatesSignatures(item)
      return isNotServed || isNotPublished || wasNeverSigned ? PROGRAM_REMEDY : undefined
    }
    const { guessedClient } = origin
    if (guessedClient === undefined) return undefined
    const isOnlyMissingHere = isNotPublished && this.#isRequiredAtOtherRegistry(item, guessedClient)
    return isNotServed || isOnlyMissingHere ? GUESSED_CLIENT_REMEDIES[guessedClient] : undefined
  }

  /** If it is, the result at that registry decides. Otherwise, an address that exists nowhere would fail nothing. */
  #isRequiredAtOtherRegistry(item: string, client: TerraformOrTofu): boolean {
    const [host, ...path] = splitItemName(item).address.split('/')
    const otherRegistry = DEFAULT_REGISTRIES[client === 'tofu' ? 'terraform' : 'tofu']
    return host === DEFAULT_REGISTRIES[client] && this.#addresses.has([otherRegistry, ...path].join('/'))
  }
}

function predatesSignatures(item: string): boolean {
  const { address, versionText } = splitItemName(item)
  const version = parseVersion(versionText)
  if (version === undefined || findMirroredProgramByAddress(address)?.name !== 'terragrunt') return false
  return compareVersions(version, FIRST_SIGNED_TERRAGRUNT) < 0
}

function splitItemName(item: string): { address: string; versionText: string } {
  const [address = '', versionText = ''] = item.split(' ')
  return { address, versionText }
}
