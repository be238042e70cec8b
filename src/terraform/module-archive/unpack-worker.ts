import { parentPort } from 'node:worker_threads'
import { exitWhenAsked } from '../../base/concurrency/stoppable-thread.ts'
import { isMirrorError } from '../../base/errors.ts'
import { type UnpackJob, unpackArchive } from './unpack.ts'

/*
 * The thread that `unpackInThread` starts for one archive. It responds to the job with the entries or the failure.
 */
exitWhenAsked()
parentPort?.once('message', async (job: UnpackJob) => {
  try {
    parentPort?.postMessage({ entries: await unpackArchive(job) })
  } catch (error) {
    const refusal = isMirrorError(error) && error.is('MODULE_INVALID') ? error.fields.reason : undefined
    // Errors lose their code when they are sent to another thread.
    const { message, code, syscall } = error as NodeJS.ErrnoException
    parentPort?.postMessage(refusal === undefined ? { failure: { message, code, syscall } } : { reason: refusal })
  }
})
