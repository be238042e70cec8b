import type { Job } from '../../admin-api/jobs.ts'

/** Shows the progress of a job on standard error. Dispose of it before something else is written to the terminal. */
export interface JobProgressDisplay extends Disposable {
  /** The job's newest state. */
  update(job: Job): void
  /** Shows the result of one item, while the job goes on. */
  reportItem(line: string): void
  printMessage(text: string): void
}
