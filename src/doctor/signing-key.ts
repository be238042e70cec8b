import { getErrorMessage } from '../base/errors.ts'
import { checkOwnSigningKey } from '../server/in-house/signing.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Warns if the key that the mirror created is damaged. A fleet's key is in its bucket instead. */
export async function diagnoseSigningKey({ config, otherUser }: DoctorContext): Promise<DoctorFinding[]> {
  // Other checks already say that this user cannot read the state directory.
  if (config.shared !== undefined || otherUser !== undefined) return []
  try {
    await checkOwnSigningKey(config.stateDir)
    return []
  } catch (error) {
    const remedy = 'A mirror that has started with this file cannot serve the providers that it signs.'
    return [createDoctorFindingFactory('signing key').warning(getErrorMessage(error), remedy)]
  }
}
