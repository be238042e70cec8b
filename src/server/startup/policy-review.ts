import type { PublishResult } from '../../admin-api/publish.ts'
import { PolicyReview } from '../operations/policy-review.ts'
import type { RepositoryOperations } from '../operations/repositories/repository-operations.ts'
import type { ConfiguredAccess } from './configured-access.ts'
import type { OperationsParts } from './operations-parts.ts'
import type { UseCases } from './use-cases.ts'

const INVENTORY_MS = 60_000

/** Creates what tells operators the effect of policies. */
export function createPolicyReview(parts: {
  access: ConfiguredAccess
  useCases: UseCases
  repositories: RepositoryOperations | undefined
  now: () => number
}): PolicyReview {
  const { access, useCases, repositories, now } = parts
  const { inventory, usage } = useCases
  return new PolicyReview({
    views: () => access.views,
    kinds: useCases.kinds,
    async listRequested() {
      await inventory.whenComplete(AbortSignal.timeout(INVENTORY_MS))
      const cached = [...inventory.all(), ...((await repositories?.all()) ?? [])]
      return [...cached.map(({ name }) => [name, usage.of(name).lastUsedAt ?? 0] as const), ...access.listObjected()]
    },
    now,
  })
}

/** Adds the policies that hide a published version to its warnings. Never rejects, because the version is published by now. */
export async function withPolicyWarnings(result: PublishResult, parts: OperationsParts): Promise<PublishResult> {
  const warnings = await createPolicyReview(parts)
    .reviewPublished(result.address, result.version)
    .catch((err: unknown) => {
      parts.log.warn({ err }, 'could not apply the policies to a published version')
      return ['the policies could not be checked; terramirror explain shows whether clients can use this version']
    })
  return { ...result, warnings: [...result.warnings, ...warnings] }
}
