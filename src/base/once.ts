/** Computes a value once for each key, for as long as `known` keeps it. */
export function once<T>(
  known: Pick<Map<string, NoInfer<T>>, 'get'> & { set(key: string, value: NoInfer<T>): unknown },
  key: string,
  compute: () => T,
): T {
  const value = known.get(key) ?? compute()
  known.set(key, value)
  return value
}
