import type { AdminApiErrorBody } from '../../admin-api/common.ts'

/**
 * The wording of errors that releases up to 1.1 send without a `subcode` or `unknown`. Those releases cannot change,
 * so these patterns must not. A new distinction needs a subcode instead.
 */
const RELEASED_MESSAGES = {
  unknownParameter: /^((?:query|body)\.\S+): unknown$/,
  /** Rejected as invalid input by the releases that lack the feature. */
  missingFeatures: {
    'git repositories':
      /not (?:an|a provider) address: "(?:[^"/]+\/)?git::|record git-bundles\/\S+ belongs to no export/,
    'strict jobs': /strict: needs the result/,
    publishing: /body: needs a Content-Length/,
  },
  subcodes: [
    { code: 'UNAUTHORIZED', pattern: /\b(?:JWT|identity)\b/, subcode: 'JWT_REJECTED' },
    { code: 'REQUEST_INVALID', pattern: /^cannot import this file/, subcode: 'FILE_UNSUPPORTED' },
    { code: 'REQUEST_INVALID', pattern: /incomplete, or not a tar file/, subcode: 'FILE_NOT_PLAIN_TAR' },
  ],
} as const

/** Derives `subcode` and `unknown` from the message of an error that has neither. */
export function addMissingErrorFields(problem: AdminApiErrorBody): AdminApiErrorBody {
  if (problem.subcode !== undefined || problem.unknown !== undefined) return problem
  const { unknownParameter, missingFeatures, subcodes } = RELEASED_MESSAGES
  const parameters = (problem.problems ?? []).flatMap((line) => unknownParameter.exec(line)?.[1] ?? [])
  const features = Object.entries(missingFeatures).flatMap(([name, pattern]) =>
    pattern.test(problem.error) ? name : [],
  )
  const match = subcodes.find(({ code, pattern }) => code === problem.code && pattern.test(problem.error))
  return { ...problem, unknown: [...parameters, ...features], subcode: match?.subcode }
}
