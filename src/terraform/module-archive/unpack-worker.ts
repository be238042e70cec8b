import { parentPort } from 'node:worker_threads'
import { exitThreadOnStopRequest } from '../../base/concurrency/stoppable-thread.ts'
import { hasErrorCode } from '../../base/errors.ts'
import { type ModuleArchiveUnpackTask, unpackModuleArchive } from './unpack.ts'

/** The thread that `unpackModuleInWorker` starts for one archive. It responds with the entries or the failure. */
exitThreadOnStopRequest()
parentPort?.once('message', async (job: ModuleArchiveUnpackTask) => {
  try {
    parentPort?.postMessage(await unpackModuleArchive(job))
  } catch (error) {
    const rejection = hasErrorCode(error, 'MODULE_INVALID') ? error.fields.reason : undefined
    // Errors lose their code when they are sent to another thread.
    const { message, code, syscall } = error as NodeJS.ErrnoException
    parentPort?.postMessage(rejection === undefined ? { failure: { message, code, syscall } } : { reason: rejection })
  }
})
