/**
 * Usage: `warm-child.ts DIRECTORY [REQUEST]`. Starts a warm job with the JSON request, or resumes the existing job.
 * Prints `job ID`, then `decided N` as items finish, and finally `ended STATE`.
 */
import { silentLog } from '../../../../src/base/log.ts'
import { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { openDiskWarmFixture } from './disk-warm-fixture.ts'

const [directory = '', request] = process.argv.slice(2)
const host = await openDiskWarmFixture(directory, silentLog())
const started = request && (await host.jobs.start(host.warm.jobHandler, WarmJobRequest.parse(JSON.parse(request))))
const { id } = started || host.jobs.list({ limit: 1 }).items[0] || { id: 'none' }
process.stdout.write(`job ${id}\n`)
for await (const { event, data } of host.jobs.events(id, new AbortController().signal)) {
  if (event === 'job') process.stdout.write(`decided ${data.progress.done}\n`)
}
await host[Symbol.asyncDispose]()
process.stdout.write(`ended ${host.jobs.get(id).state}\n`)
