import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'

/** How Terraform 1.11.4 reacted to valid and invalid network mirror responses, and the zips that it was served. */
const RECORDING = join(import.meta.dirname, 'recording')

const hashCaseSchema = z.object({
  case: z.string(),
  /** Names a zip for {@link getRecordedCaseZip}. */
  archive: z.string(),
  mirror_hashes: z.array(z.string()).nullable(),
  archive_url: z.string(),
  content_type: z.string(),
  mirror_base: z.string(),
  preexisting_lock_hashes: z.array(z.string()),
  rc: z.int(),
  lock_hashes_after: z.array(z.string()),
  requests: z.array(z.string()),
})
const protocolCaseSchema = z.object({ case: z.string(), rc: z.int(), requests: z.array(z.string()) })
const recordingSchema = z.object({
  hash_and_url_cases: z.array(hashCaseSchema),
  protocol_cases: z.array(protocolCaseSchema),
})

/** A case about hashes, URLs and media types, with the response that the client got. */
export type RecordedHashCase = z.output<typeof hashCaseSchema>
/** A case about statuses, versions and the like: its name, exit code and requests. */
export type RecordedProtocolCase = z.output<typeof protocolCaseSchema>

export interface RecordedClientBehavior {
  readonly hashCases: readonly RecordedHashCase[]
  readonly protocolCases: readonly RecordedProtocolCase[]
}

export function readRecordedClientBehavior(): RecordedClientBehavior {
  const text = readFileSync(join(RECORDING, 'terraform-1.11.4-network-mirror.json'), 'utf8')
  const recorded = recordingSchema.parse(JSON.parse(text))
  return { hashCases: recorded.hash_and_url_cases, protocolCases: recorded.protocol_cases }
}

export function getRecordedCaseZip(archive: string): { readonly path: string } {
  return { path: join(RECORDING, `terraform-provider-${archive}_1.0.0_linux_amd64.zip`) }
}
