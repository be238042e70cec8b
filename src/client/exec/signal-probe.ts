import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { constants } from 'node:os'
import type { Readable, Writable } from 'node:stream'

type ProbeProcess = ChildProcessByStdio<Writable, Readable, null>

/** A shell exits with this plus the number of the signal that ended its last command. */
const SIGNAL_EXIT_CODE_BASE = 128

/**
 * Tells a signal to the process group, as terminals and many CI runners send it, from one to this process alone.
 * Node.js does not report a signal's sender, so a `cat` waits in the group until a signal ends it. A signal that
 * arrives in the moment before a probe has started counts as one to this process, so that none is lost.
 *
 * If this process is killed, the probe's input ends. The probe then kills the command, as the sender intended.
 */
export class SignalProbe implements Disposable {
  readonly #commandPid: number
  /** The numbers of the signals that have ended a probe, and that this process has yet to handle. */
  readonly #groupSignals: number[] = []
  #process: ProbeProcess
  #isDisposed = false

  constructor(commandPid: number) {
    this.#commandPid = commandPid
    this.#process = this.#start()
  }

  /**
   * Call it once for each signal, one call at a time. Signals can be handled in another order than they were sent, so
   * only the signal that ended the probe counts as sent to the group.
   */
  async hasReachedGroup(signal: NodeJS.Signals): Promise<boolean> {
    if (this.#process.pid === undefined) return false
    if (!(await echoes(this.#process))) {
      this.#groupSignals.push(findFatalSignal(this.#process))
      if (!this.#isDisposed) this.#process = this.#start()
    }
    const index = this.#groupSignals.indexOf(constants.signals[signal])
    if (index === -1) return false
    this.#groupSignals.splice(index, 1)
    return true
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    this.#process.kill('SIGKILL')
  }

  #start(): ProbeProcess {
    const script = `cat && kill -KILL ${this.#commandPid}`
    // Some systems, such as NixOS, have `cat` only on the user's PATH.
    const env = { PATH: ['/usr/bin', '/bin', process.env.PATH].filter(Boolean).join(':') }
    const probe = spawn('/bin/sh', ['-c', script], { env, stdio: ['pipe', 'pipe', 'ignore'] })
    for (const emitter of [probe, probe.stdin]) emitter.on('error', () => undefined)
    return probe
  }
}

/** A probe with a pending signal exits instead. */
async function echoes(probe: ProbeProcess): Promise<boolean> {
  if (probe.exitCode !== null || probe.signalCode !== null) return false
  return new Promise((settle) => {
    const onExit = (): void => settle(false)
    probe.once('exit', onExit).stdout.once('data', () => {
      probe.off('exit', onExit)
      settle(true)
    })
    probe.stdin.write('\n')
  })
}

/** Bash and BusyBox ignore SIGQUIT, so only their exit code shows that it ended `cat`. */
function findFatalSignal({ signalCode, exitCode }: ProbeProcess): number {
  return signalCode === null ? Number(exitCode) - SIGNAL_EXIT_CODE_BASE : constants.signals[signalCode]
}
