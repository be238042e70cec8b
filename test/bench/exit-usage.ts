import { isMainThread } from 'node:worker_threads'

/* Loaded into a command by `--import`: at its end, it prints `used N MB and N s`, its peak memory and CPU time. */

if (isMainThread) {
  process.on('exit', () => {
    const { maxRSS, userCPUTime, systemCPUTime } = process.resourceUsage()
    process.stderr.write(`used ${maxRSS / 1024} MB and ${(userCPUTime + systemCPUTime) / 1e6} s\n`)
  })
}
