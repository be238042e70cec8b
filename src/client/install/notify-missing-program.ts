import { hasErrorCode } from '../../base/errors.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { hasBanNotice } from '../../terraform/protocol/ban-reason.ts'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../terraform/protocol/missing-version.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { formatVersionConstraint } from '../../terraform/protocol/versions/version-constraint.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import { CURRENT_PLATFORM } from '../prepare/prepare-provider.ts'
import type { ProgramToInstall } from './requested-programs.ts'

const LIMIT_MS = 5_000

/**
 * Adds the range and the platform to the mirror's wanted list, if an error of `findSignedProgramArchive` means that the
 * mirror lacks a program. The mirror cannot infer them from the requests.
 * @throws MirrorError `UPSTREAM_STATUS`, only if it gives the reason of a ban
 */
export async function notifyMirrorOfMissingProgram(
  error: unknown,
  requested: ProgramToInstall,
  connection: MirrorConnection,
): Promise<void> {
  const isNotCached = hasErrorCode(error, 'UPSTREAM_STATUS') && error.fields.detail === 'NOT_CACHED'
  if (!isNotCached && !(error instanceof CommandError)) return
  await assertNoBanWithReason(requested, connection)
}

/**
 * Queries the mirror about a program that it does not offer.
 * @throws MirrorError `UPSTREAM_STATUS`, only if it gives the reason of a ban
 */
export async function assertNoBanWithReason(requested: ProgramToInstall, connection: MirrorConnection): Promise<void> {
  const version = formatVersionConstraint(requested.constraint)
  const query = new URLSearchParams({ version, platform: CURRENT_PLATFORM })
  const path = `${EXPLAIN_MISSING_VERSION_PATH}${formatProviderAddress(requested.program.address)}?${query}`
  await connection.fetch(path, undefined, LIMIT_MS).catch((error: unknown) => {
    if (hasErrorCode(error, 'UPSTREAM_STATUS') && hasBanNotice(error.message)) throw error
  })
}
