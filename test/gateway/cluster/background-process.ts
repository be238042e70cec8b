import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'

/** It ends with the process namespace of `run.sh` at the latest. */
export class BackgroundProcess implements AsyncDisposable {
  readonly child: ChildProcess
  readonly exited: Promise<unknown>
  output = ''

  constructor([program = '', ...args]: readonly string[], env: NodeJS.ProcessEnv = {}) {
    this.child = spawn(program, args, { env: { PATH: process.env.PATH, ...env }, stdio: ['ignore', 'pipe', 'pipe'] })
    this.exited = once(this.child, 'exit')
    for (const stream of [this.child.stdout, this.child.stderr]) stream?.on('data', (text) => (this.output += text))
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.child.kill(signal)
    await this.exited
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}
