import { note } from './terminal/output.ts'

const NOTICE_AFTER_MS = 5_000

/** Awaits `work`, and tells the user what the command is waiting for if that takes long. */
export async function withWaitNotice<T>(text: string, work: Promise<T>): Promise<T> {
  using _notice = setTimeout(note, NOTICE_AFTER_MS, text)
  return await work
}
