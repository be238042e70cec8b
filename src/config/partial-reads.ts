import type { Config } from './schema.ts'

/**
 * The parts of the configuration that a command can read on their own. Such a command may lack the secrets that the
 * other sections refer to.
 */
export const PARTIAL_READS = {
  /** Where the admin API listens, and where its token and CA are. */
  adminApi: ['admin', 'listen', 'dataDir', 'stateDir'],
  directories: ['dataDir', 'stateDir'],
} as const satisfies Record<string, readonly (keyof Config)[]>

export type PartialRead = (typeof PARTIAL_READS)[keyof typeof PARTIAL_READS]
