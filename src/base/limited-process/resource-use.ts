/** The CPU time that all threads of this process have used. */
export function measureOwnCpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

/** The resident memory of this process, in the unit of V8's heap limit. */
export function measureOwnMemoryMb(): number {
  return process.memoryUsage.rss() / 2 ** 20
}
