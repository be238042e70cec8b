import { readFileSync, writeFileSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import { MirrorError } from '../../../src/base/errors.ts'
import type { TaskFiles } from '../../../src/base/limited-process/messages.ts'
import { serveLimitedTasks } from '../../../src/base/limited-process/serve-tasks.ts'

const kept: unknown[] = []

function forever(step: () => unknown): never {
  for (;;) step()
}

function tellWatchdogOnly(isPassed: (message: unknown) => boolean): void {
  const { postMessage } = Worker.prototype
  Worker.prototype.postMessage = function (message) {
    if (isPassed(message)) postMessage.call(this, message)
  }
}

const recurse = (): number => recurse() + 1
const sleep = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

const TASKS = {
  echo: (files: TaskFiles) => [...files],
  spin: () => forever(() => undefined),
  fillHeap: () => forever(() => kept.push(new Array(100_000).fill(0.5))),
  fillBuffers: () => forever(() => kept.push(Buffer.alloc(1_000_000, 1))),
  /** Later tasks go unnoticed, as if they outran the watchdog. */
  outrunWatchdog: () => tellWatchdogOnly((message) => message === null),
  /** The watchdog never learns that this task has ended. */
  delayWatchdog: () => tellWatchdogOnly(() => false),
  keepMemory: () => kept.push(Buffer.alloc(120_000_000, 1)),
  recurse,
  giveUp: () => Promise.reject(new MirrorError('OUT_OF_MEMORY', 'the heap is almost full', {})),
  sleep: () => sleep(600),
  throw: () => JSON.parse('{'),
  /** Creates the file that `started` names, and never returns to the event loop. */
  hang: (files: TaskFiles) => [writeFileSync(files.get('started') ?? '', String(process.pid)), sleep(60_000)],
  inspect: () => ({ env: process.env, flags: process.execArgv, limits: readFileSync('/proc/self/limits', 'utf8') }),
}
export type TestTask = keyof typeof TASKS

await serveLimitedTasks<TestTask>((task, files) => TASKS[task](files))
