import { hasErrorCode } from '../../base/errors.ts'
import { DIVERTED_CALL_REMEDY, describeDivertedCall } from '../../terraform/hcl/linked-calls.ts'
import { computeStreamSha256 } from '../../terraform/protocol/package-hash.ts'
import type { PublicSigningKey } from '../../terraform/protocol/unverified-release.ts'
import { verifyOpenPgpSignature } from '../../terraform/verify/signature.ts'
import type { ModuleFileTree } from '../upstream/module-upstream.ts'
import type { InHouseFileProblem, InHouseProviderRelease } from './releases.ts'

export interface InHouseSignatureRules {
  /** The publishers' keys; undefined if the mirror signs. */
  readonly keys: readonly PublicSigningKey[] | undefined
  readonly expiredKeys: 'accept' | 'refuse'
}

/** Verifies the signature and the digests of a release now. Otherwise the cache does that when a client requests it. */
export async function findInHouseReleaseProblems(
  release: InHouseProviderRelease,
  rules: InHouseSignatureRules,
): Promise<InHouseFileProblem[]> {
  const { packages, sums, signature } = release
  const [first] = packages
  const problems: InHouseFileProblem[] = []
  for (const { filename: path, findDamage } of packages) {
    const damage = await findDamage?.()
    if (damage === undefined) continue
    problems.push({ path, level: 'rejected', text: `is damaged: ${damage}`, remedy: 'Copy or pack it again.' })
  }
  if (first === undefined || sums === undefined) return problems
  const problem = signature && (await findInHouseSignatureProblem(release, rules))
  if (problem !== undefined) {
    const text = `has an invalid signature: ${problem}`
    const remedy = 'Sign SHA256SUMS with gpg --detach-sign, without --armor, and add the public key to the "keys" file.'
    problems.push({ path: first.filename, level: 'rejected', text, remedy })
  }
  // Clients compare the second word of a line with the file's name. The mirror's own SHA256SUMS is always in that form.
  const plain = new Set(Array.from(sums.toString().matchAll(/^[ \t]*[0-9a-f]{64}[ \t]+(\S+)/gim), ([, name]) => name))
  for (const { filename: path, digest, read } of packages) {
    if (rules.keys !== undefined && !plain.has(path)) {
      const text = 'is listed in SHA256SUMS in a form that clients cannot read'
      const remedy = 'Write each line as "DIGEST  NAME", without "./" or "*", in UTF-8 without BOM, and sign it again.'
      problems.push({ path, level: 'unusable', text, remedy })
    }
    if ((await computeStreamSha256(read())) === (await digest())) continue
    const remedy = 'Copy the original file again, or release a new version.'
    problems.push({ path, level: 'rejected', text: 'does not have the digest that SHA256SUMS lists', remedy })
  }
  return problems
}

/** Why the publishers' keys do not verify a release. Undefined if they do, or if the mirror signs. */
export async function findInHouseSignatureProblem(
  { sums, signature }: InHouseProviderRelease,
  { keys, expiredKeys }: InHouseSignatureRules,
): Promise<string | undefined> {
  if (keys === undefined) return undefined
  if (sums === undefined || signature === undefined) return 'it is not signed'
  try {
    await verifyOpenPgpSignature(sums, signature, keys, { now: new Date(), expiredKeys })
    return undefined
  } catch (error) {
    if (!hasErrorCode(error, 'SIGNATURE_INVALID', 'KEY_UNREADABLE')) throw error
    return error.fields.reason
  }
}

/** Finds a call in a linked directory for which the mirror rejects the module. */
export async function findDivertedCallProblems(
  path: string,
  tree: ModuleFileTree,
  signal: AbortSignal,
): Promise<InHouseFileProblem[]> {
  const description = await describeDivertedCall(tree, { signal })
  if (description === undefined) return []
  return [
    { path, level: 'rejected', text: `cannot be served as an archive: ${description}`, remedy: DIVERTED_CALL_REMEDY },
  ]
}

/** Finds the symbolic links that dangle or point outside the module. */
export function findBrokenModuleSymlinks(path: string, { notes }: ModuleFileTree): InHouseFileProblem[] {
  const remedy = 'Replace the link with a copy.'
  return notes.map((note) => ({ path, level: 'partial', text: `is incomplete: ${note}`, remedy }))
}
