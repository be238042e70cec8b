import { z } from 'zod'
import { AuditCaller } from '../audit/audited-change.ts'

/** Stored with the request of a job that an operator started, because the job may end in another process. */
export const JobStarter = z.object({ caller: AuditCaller, target: z.string() })
export type JobStarter = z.infer<typeof JobStarter>

/** The part of a stored request that is not encrypted: what it takes to end a job that does not run. */
export const ReadableJobRequest = z.object({ pin: z.string().optional(), startedBy: JobStarter.optional() })
export type ReadableJobRequest = z.infer<typeof ReadableJobRequest>
