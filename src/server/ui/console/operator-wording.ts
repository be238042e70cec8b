/** In order: "you" stands for the caller until the last two rules. */
const REWRITES: readonly (readonly [RegExp, string])[] = [
  [/\bnot allowed for you\b/, 'not allowed for the caller'],
  [/\byour (policy|session|account)\b/, "the caller's $1"],
  [/\bask the operator to set\b/, 'set'],
  // A clause or sentence that refers the caller to the operator.
  [/[;.] (?:[\w ]+, or )?(?:ask|give|have) (?:its|the|the mirror's) operator\b.*?(?=\. |\.?$)/i, ''],
  [/; (?:sign in again|run the command again|"terramirror client-config).*/, ''],
  [/\b(?:its|the|the mirror's) operator (can|must)\b/, 'you $1'],
  [/\bThe mirror's operator\b/, 'You'],
]

/**
 * Addresses a message for a client to the operator instead. It works on the text, because messages also come from the
 * history and from replicas of other releases.
 */
export function rewordForOperator(message: string): string {
  return REWRITES.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), message)
}
