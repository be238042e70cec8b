import { spawn, spawnSync } from 'node:child_process'
import { expect } from 'vitest'
import { MIRROR_PROCESS_ENV } from '../fixtures/mirror-fixture.ts'
import { requires } from '../prerequisites.ts'
import { PROGRAM, shellQuote } from '../programs.ts'

/** True if `script` of util-linux can give a program a terminal. */
export function isPseudoTerminalAvailable(): boolean {
  return requires('script', spawnSync('script', ['-qec', 'true', '/dev/null']).status === 0)
}

/** A command that runs on a terminal of its own. */
export interface PseudoTerminalSession extends AsyncDisposable {
  /** Everything that it has written, with all control sequences. */
  readonly screen: string
  /** Waits until the screen matches. */
  waitFor(pattern: RegExp): Promise<void>
  /** Types; `\u0003` is Ctrl-C. */
  type(text: string): void
  readonly exitCode: Promise<number>
}

/** Runs the program with these arguments on a pseudo-terminal of 120 columns; `env` is added to its environment. */
export function runInPseudoTerminal(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): PseudoTerminalSession {
  const command = `stty cols 120; exec ${[...PROGRAM, ...args].map(shellQuote).join(' ')}`
  const child = spawn('script', ['-qefc', command, '/dev/null'], {
    env: { ...MIRROR_PROCESS_ENV, TERM: 'xterm', SHELL: '/bin/sh', ...env },
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  let screen = ''
  child.stdout.on('data', (chunk: Buffer) => {
    screen += chunk
  })
  const exitCode = new Promise<number>((resolve) => child.once('close', (code) => resolve(code ?? -1)))
  return {
    get screen() {
      return screen
    },
    async waitFor(pattern) {
      await expect.poll(() => screen, { interval: 20 }).toMatch(pattern)
    },
    type: (text) => void child.stdin.write(text),
    exitCode,
    async [Symbol.asyncDispose]() {
      child.stdin.end()
      child.kill('SIGKILL')
      await exitCode
    },
  }
}
