/** CI checks each behavior once. Only `npm run test:large` repeats it with other clients, spellings and seeds. */
export const RUNS_REPETITIONS = process.env.HEAVY !== undefined

/** Marks the cases of a table that check the same behavior as another case. */
export function repetitions<const Case>(...cases: Case[]): Case[] {
  return RUNS_REPETITIONS ? cases : []
}

/** Deals the cases out among the variants, such as clients, and returns the share of one. A large run gives it all. */
export function takeTurns<Case, Variant>(
  cases: readonly Case[],
  variant: Variant,
  variants: readonly Variant[],
): Case[] {
  return cases.filter((_, index) => RUNS_REPETITIONS || variants[index % variants.length] === variant)
}

/** Whether a variant runs the tests that do not depend on it. In CI, only the last variant does. */
export function runsCommonTests<Variant>(variant: Variant, variants: readonly Variant[]): boolean {
  return RUNS_REPETITIONS || variant === variants.at(-1)
}
