import { getHeapStatistics } from 'node:v8'
import { MirrorError } from '../errors.ts'
import { runV8GarbageCollection } from './collect-garbage.ts'

/** V8 may end the process from 80% on, if collections free too little. */
const MAX_SHARE = 0.75

/**
 * Lets work that keeps its results in memory stop before V8 ends the process. `work` is a noun, for the message.
 * @throws MirrorError `OUT_OF_MEMORY`
 */
export async function assertHeapHasRoom(work: string): Promise<void> {
  const limit = getOldGenerationLimit()
  const hasRoom = () => getHeapStatistics().used_heap_size < MAX_SHARE * limit
  if (hasRoom()) return
  await runV8GarbageCollection()
  if (hasRoom()) return
  const message = `${work} needs more memory than is free in the heap of ${Math.round(limit / 2 ** 20)} MB; do it in smaller parts, or give the process more memory`
  throw new MirrorError('OUT_OF_MEMORY', message, {})
}

/** V8 reports only the sum of both generations, and the young one does not shrink with an explicit limit. */
function getOldGenerationLimit(): number {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(' ')
  const megabytes = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1])
  return megabytes > 0 ? megabytes * 2 ** 20 : getHeapStatistics().heap_size_limit
}
