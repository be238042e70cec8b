const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

let ending: PromiseWithResolvers<void> | undefined

/** Until the result is disposed of, postpones a signal that would end this process. A second signal ends it at once. */
export function holdSignals(): Disposable {
  let held: NodeJS.Signals | undefined
  const stopListening = (): void => {
    for (const signal of SIGNALS) process.off(signal, hold)
  }
  const hold = (signal: NodeJS.Signals): void => {
    // Another listener may pass the signal on to Terraform, which must not get it twice.
    if (process.listenerCount(signal) > 1) return
    held = signal
    ending = Promise.withResolvers()
    stopListening()
  }
  for (const signal of SIGNALS) process.prependListener(signal, hold)
  return {
    [Symbol.dispose]() {
      stopListening()
      if (held !== undefined) process.kill(process.pid, held)
      ending?.resolve()
    },
  }
}

/** Keeps a command from starting more work while a signal is postponed. */
export async function waitIfEnding(): Promise<void> {
  await ending?.promise
}
