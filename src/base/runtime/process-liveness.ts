import { getErrnoCode } from '../files/storage-error.ts'

/** False only if no process has this ID. */
export function isProcessIdInUse(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return getErrnoCode(error) !== 'ESRCH'
  }
}
