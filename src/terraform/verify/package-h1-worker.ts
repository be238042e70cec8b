import { constants, getPriority, setPriority } from 'node:os'
import { parentPort } from 'node:worker_threads'
import { exitThreadOnStopRequest } from '../../base/concurrency/stoppable-thread.ts'
import { hashPackageZip } from './package-h1.ts'

/** The thread that `PackageHasher` starts. Each message is a zip's path, and the response is an `H1HashResult`. */

/** Background work: requests for the same archive go first. */
const NICE_INCREMENT = 10

try {
  // On Linux this is the priority of the thread that calls; elsewhere it would be that of the whole process.
  if (process.platform === 'linux')
    setPriority(Math.min(getPriority() + NICE_INCREMENT, constants.priority.PRIORITY_LOW))
} catch {
  // Where a sandbox forbids it, hashing competes with requests.
}

exitThreadOnStopRequest()
parentPort?.on('message', async (path: string) => {
  parentPort?.postMessage(await hashPackageZip(path))
})
