/** Computes a value once for each key, for as long as `cache` retains it. */
export function getOrCompute<T>(
  cache: Pick<Map<string, NoInfer<T>>, 'get'> & { set(key: string, value: NoInfer<T>): unknown },
  key: string,
  compute: () => T,
): T {
  const value = cache.get(key) ?? compute()
  cache.set(key, value)
  return value
}
