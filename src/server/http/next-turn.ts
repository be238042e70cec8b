import { setImmediate } from 'node:timers/promises'

let last: Promise<void> = Promise.resolve()

/** Lets one caller continue in each turn of the event loop, so that other requests run between steps that block it. */
export function nextTurn(): Promise<void> {
  last = last.then(() => setImmediate())
  return last
}
