import type { Job, JobItem } from '../../admin-api/jobs.ts'

/** Shows the progress of a job on standard error. Dispose of it before something else is written to the terminal. */
export interface JobProgressDisplay extends Disposable {
  /** The job's newest state. */
  update(job: Job): void
  /** Receives the result of one item. Failures and repairs are shown immediately. */
  reportItem(item: JobItem): void
  printMessage(text: string): void
}
