import { isMainThread } from 'node:worker_threads'

/*
 * Loaded into a mirror by `--import`: on SIGUSR2 it prints the longest time that the event loop was blocked since the
 * last time, as `loop delay N ms`. That is the CPU time between two timer ticks, so other processes do not count.
 */

const TICK_MS = 2

if (isMainThread) {
  let before = process.threadCpuUsage()
  let longest = 0
  const tick = (): void => {
    const { user, system } = process.threadCpuUsage(before)
    before = process.threadCpuUsage()
    longest = Math.max(longest, (user + system) / 1_000)
  }
  setInterval(tick, TICK_MS).unref()
  process.on('SIGUSR2', () => {
    tick()
    process.stdout.write(`loop delay ${longest.toFixed(1)} ms\n`)
    longest = 0
  })
}
