/**
 * A process that appends numbers to a journal forever, a few at a time, and prints each number once it is durable:
 * `journal-child.ts DIRECTORY`.
 */
import { silentLog } from '../../../src/base/log.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'

const [stateDir = ''] = process.argv.slice(2)
const state = await openServerStateDirectory({ stateDir, log: silentLog() })
const journal = await state.journal('j')
let next = (await Array.fromAsync(journal.read())).length

async function append(): Promise<void> {
  const n = next++
  await journal.append({ n, pad: 'x'.repeat(n % 3_000) })
  process.stdout.write(`${n}\n`)
}

for (;;) await Promise.all(Array.from({ length: 5 }, append))
