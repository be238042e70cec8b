import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

let collect: ((options: { type: 'major'; execution: 'async' }) => Promise<void>) | undefined

/** Runs a full garbage collection. Left alone, V8 lets the heap grow to four times the size that was in use. */
export async function runV8GarbageCollection(): Promise<void> {
  if (collect === undefined) {
    setFlagsFromString('--expose-gc')
    collect = runInNewContext('gc')
  }
  await collect?.({ type: 'major', execution: 'async' })
}
