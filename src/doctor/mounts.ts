import { describeReplacedMounts, REPLACED_MOUNT_REMEDY } from '../config/replaced-mounts.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Warns of mounted files that the host has replaced. */
export async function diagnoseMountedFiles(files: readonly string[]): Promise<DoctorFinding[]> {
  const report = createDoctorFindingFactory('mounts')
  const replaced = await describeReplacedMounts(files)
  return replaced.map((text) => report.warning(text, REPLACED_MOUNT_REMEDY))
}
