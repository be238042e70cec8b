import { z } from 'zod'

/** Pairs of a ref and its commit, or of a version and itself. */
export const ClientChoices = z.array(z.tuple([z.string(), z.string()]))
export type ClientChoices = z.infer<typeof ClientChoices>

/** A state of one provider, module or repository that some roots may have been warmed with. */
export const GapBaseline = z.object({
  /** With the version, for a module version that follows a branch. Its one choice is that version with a digest. */
  address: z.string(),
  choices: ClientChoices,
})
export type GapBaseline = z.infer<typeof GapBaseline>

export type GapBaselineListener = (baseline: GapBaseline) => void
