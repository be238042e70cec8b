import type { JsonObject } from '../base/json.ts'
import { parseJsonObject } from '../base/json.ts'

/** The claims of a JWT, without verifying it. Empty for any other token. */
export function readJwtClaims(token: string): JsonObject {
  return parseJsonObject(Buffer.from(token.split('.')[1] ?? '', 'base64url')) ?? {}
}
