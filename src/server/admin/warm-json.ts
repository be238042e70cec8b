import { WarmRequest } from '../../admin-api/warm.ts'
import { MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { findJsonErrorPosition } from '../../base/json-error-position.ts'
import { createInvalidRequestError, zodIssuesToRequestError } from './request-problems.ts'

export const WARM_JSON_EXAMPLE =
  '{"providers": ["hashicorp/random@~> 3.0"], "modules": ["terraform-aws-modules/vpc/aws"]}'

const EXAMPLES_BY_FIELD = new Map<unknown, string>([
  ['platforms', '{"providers": ["hashicorp/random"], "platforms": ["linux_amd64"]}'],
  ['lockFiles', '{"lockFiles": ["FILE CONTENTS"]}'],
  ['configuration', '{"configuration": {"prod/main.tf": "FILE CONTENTS"}}'],
  ['configurationRoots', '{"configuration": {"prod/main.tf": "FILE CONTENTS"}, "configurationRoots": ["prod"]}'],
])

/**
 * Parses the JSON body of `POST /warm`.
 * @throws MirrorError `REQUEST_INVALID`, with a valid body in its message
 */
export function parseWarmJson(text: string): WarmRequest {
  const json: unknown = tryOrUndefined(() => JSON.parse(text))
  if (json === undefined) {
    const position = findJsonErrorPosition(text)
    const where = position ? `at line ${position.line}, column ${position.column}` : 'that a tool such as jq can locate'
    throw withExample(createInvalidRequestError([`body: expected JSON; syntax error ${where}`]))
  }
  const { success, data, error } = WarmRequest.safeParse(expandNames(json))
  if (success) return data
  const field = error.issues[0]?.path[0]
  throw withExample(zodIssuesToRequestError('body', error.issues), EXAMPLES_BY_FIELD.get(field))
}

/** Turns `"NAME"` into `{"source": "NAME"}`. A union in the schema would change the types of generated API clients. */
function expandNames(body: unknown): unknown {
  if (typeof body !== 'object' || body === null || Array.isArray(body)) return body
  const expanded: Record<string, unknown> = { ...body }
  for (const field of ['providers', 'modules']) {
    const entries = expanded[field]
    if (Array.isArray(entries))
      expanded[field] = entries.map((entry: unknown) => (typeof entry === 'string' ? { source: entry } : entry))
  }
  return expanded
}

function withExample({ message, fields }: MirrorError<'REQUEST_INVALID'>, example = WARM_JSON_EXAMPLE): MirrorError {
  return new MirrorError('REQUEST_INVALID', `${message}; a valid body looks like ${example}`, fields)
}
