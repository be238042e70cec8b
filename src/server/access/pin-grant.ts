import { hash } from 'node:crypto'
import type { JWTPayload } from 'jose'
import { expandClaimPins, MAX_PIN_SET_NAME_LENGTH, readClaimPinValue, splitClaimPin } from '../../config/claim-pins.ts'
import type { PinGrant } from './caller-authenticator.ts'
import { findJwtClaim, quoteClaim } from './claims.ts'

/** Fills the claims of a verified token into an identity's `pins`. */
export function grantPins(entries: readonly string[], payload: JWTPayload): PinGrant {
  const names = entries.flatMap((entry) => splitClaimPin(entry)?.claim ?? [])
  const present = names.filter((name) => findJwtClaim(payload, name) !== undefined)
  const pinClaims = Object.fromEntries(present.map((name) => [name, toStoredValue(findJwtClaim(payload, name))]))
  const unmatched = entries.filter((entry) => expandClaimPins([entry], pinClaims).length === 0)
  return {
    pins: expandClaimPins(entries, pinClaims),
    pinProblems: explainUnmatchedEntries(unmatched, payload),
    ...(present.length > 0 && { pinClaims }),
  }
}

/** A value that names no set becomes its digest, which names no set either, but still tells two projects apart. */
function toStoredValue(claim: unknown): string {
  const value = readClaimPinValue(claim)
  if (value !== undefined && value.length < MAX_PIN_SET_NAME_LENGTH) return value
  return `sha256:${hash('sha256', JSON.stringify(claim))}`
}

function explainUnmatchedEntries(entries: readonly string[], payload: JWTPayload): string[] {
  const byCause = Map.groupBy(entries, (entry) => explainClaim(splitClaimPin(entry)?.claim ?? '', payload))
  return [...byCause].map(([cause, each]) => `no set matches ${each.join(' or ')}, because ${cause}`)
}

function explainClaim(name: string, payload: JWTPayload): string {
  const claim = findJwtClaim(payload, name)
  if (claim === undefined) return `the JWT has no claim "${name}"`
  if (readClaimPinValue(claim) !== undefined)
    return `the claim "${name}" makes the name longer than ${MAX_PIN_SET_NAME_LENGTH} characters`
  if (Number.isInteger(claim)) return `the claim "${name}" is too large a number to be read exactly`
  return `the claim "${name}" must be an integer, or text of a-z, 0-9, dash and underscore, but is ${quoteClaim(claim)}`
}
