/**
 * Waits for shared work until `signal` fires. The work itself continues. Without a signal, it just waits.
 * @throws the result of `createError`, by default the abort reason; any error of `work`
 */
export async function awaitUnlessAborted<T>(
  work: Promise<T>,
  signal: AbortSignal | undefined,
  createError: () => unknown = () => signal?.reason,
): Promise<T> {
  if (signal === undefined) return await work
  const aborted = Promise.withResolvers<never>()
  const onAbort = (): void => aborted.reject(createError())
  if (signal.aborted) onAbort()
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    return await Promise.race([work, aborted.promise])
  } finally {
    signal.removeEventListener('abort', onAbort)
    // The one that lost the race must not become an unhandled rejection.
    aborted.promise.catch(() => undefined)
    work.catch(() => undefined)
  }
}
