const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

let pendingExit: PromiseWithResolvers<void> | undefined

/** Defers a signal that would end this process, until the result is disposed of. A second signal is not deferred. */
export function deferExitSignals(): Disposable {
  let deferred: NodeJS.Signals | undefined
  const stopListening = (): void => {
    for (const signal of SIGNALS) process.off(signal, defer)
  }
  const defer = (signal: NodeJS.Signals): void => {
    // Another listener may pass the signal on to Terraform, which must not get it twice.
    if (process.listenerCount(signal) > 1) return
    deferred = signal
    pendingExit = Promise.withResolvers()
    stopListening()
  }
  for (const signal of SIGNALS) process.prependListener(signal, defer)
  return {
    [Symbol.dispose]() {
      stopListening()
      if (deferred !== undefined) process.kill(process.pid, deferred)
      pendingExit?.resolve()
    },
  }
}

/** Keeps a command from starting more work while a signal is postponed. */
export async function waitIfExitPending(): Promise<void> {
  await pendingExit?.promise
}
