/**
 * The signals that service managers and log rotation scripts send. By default, Node.js exits on SIGHUP and SIGUSR2, and
 * on SIGUSR1 opens a debugger that lets every local user run code in the process.
 */

/**
 * Protects a process before any JavaScript runs. Node.js then leaves SIGUSR1 blocked, so that no listener gets it
 * either. Not for `exec`, which passes that signal on.
 */
export const NO_DEBUGGER_FLAG = '--disable-sigusr1'
/** Another thread opens the debugger, so it may do that a moment after the signal. */
const DEBUGGER_DELAY_MS = 1_000

let hasMissedHangup = false

/** Keeps SIGUSR1 from opening the debugger, and closes one that the signal opened while Node.js was starting. */
export async function disableDebuggerSignal(): Promise<void> {
  if (process.platform === 'win32') return
  ignoreSignal('SIGUSR1')
  const nodeOptions = [...process.execArgv, process.env.NODE_OPTIONS].join(' ')
  const isDebuggerWanted = nodeOptions.includes('--inspect')
  if (isDebuggerWanted || nodeOptions.includes(NO_DEBUGGER_FLAG) || !process.features.inspector) return
  const inspector = await import('node:inspector')
  const closeDebugger = (): void => {
    if (inspector.url() !== undefined) inspector.close()
  }
  closeDebugger()
  setTimeout(closeDebugger, DEBUGGER_DELAY_MS).unref()
}

/** Other listeners still get the signal, and removing them does not bring back its default action. */
export function ignoreSignal(signal: NodeJS.Signals): void {
  process.on(signal, () => undefined)
}

/** Keeps SIGHUP from ending the process, and saves it for `listenForHangup`. */
export function holdHangup(): void {
  process.on('SIGHUP', () => {
    hasMissedHangup = true
  })
}

/** Calls `listener` for each SIGHUP from now on, and immediately if one has arrived since `holdHangup`. */
export function listenForHangup(listener: () => void): void {
  process.on('SIGHUP', listener)
  if (hasMissedHangup) listener()
}
