/** Computes a value once for each key, for as long as `cache` retains it. */
export function getOrCompute<Key, T>(
  cache: Pick<Map<NoInfer<Key>, NoInfer<T>>, 'get'> & { set(key: NoInfer<Key>, value: NoInfer<T>): unknown },
  key: Key,
  compute: () => T,
): T {
  const value = cache.get(key) ?? compute()
  cache.set(key, value)
  return value
}
