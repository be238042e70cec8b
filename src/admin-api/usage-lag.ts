/** Says how late the usage of a fleet can be. Without a capital letter or a period. */
export function describeFleetUsageLag(lagMs: number): string {
  const minutes = Math.ceil(lagMs / 60_000)
  return `usage covers all replicas, but can lack the last ${minutes > 1 ? `${minutes} minutes` : 'minute'}`
}
