import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'

const PROGRAM = fileURLToPath(new URL('launched-program.ts', import.meta.url))

async function launch(...listensFor: NodeJS.Signals[]) {
  const launcher = spawn(process.execPath, [PROGRAM, ...listensFor], { detached: true })
  onTestFinished(() => void launcher.kill('SIGKILL'))
  const closed = once(launcher, 'close')
  const lines = createInterface(launcher.stdout)[Symbol.asyncIterator]()
  await lines.next()
  const { pid = Number.NaN } = launcher
  return { targets: { launcher: pid, 'process group': -pid }, lines, closed }
}

test.each(['launcher', 'process group'] as const)(
  'each signal sent to the %s reaches the program exactly once',
  async (target) => {
    const signals: NodeJS.Signals[] = ['SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGINT']
    const { targets, lines, closed } = await launch('SIGINT', 'SIGHUP', 'SIGQUIT')
    for (const signal of signals) {
      process.kill(targets[target], signal)
      expect((await lines.next()).value).toBe(signal)
    }
    process.kill(targets.launcher, 'SIGUSR2')
    expect(await Array.fromAsync(lines)).toEqual([])
    expect(await closed).toEqual([7, null])
  },
)

test.each(['launcher', 'process group'] as const)(
  'an unhandled signal to the %s ends both the launcher and the program',
  async (target) => {
    const { targets, closed } = await launch()
    process.kill(targets[target], 'SIGHUP')
    expect(await closed).toEqual([null, 'SIGHUP'])
  },
)

test('the program ends when its launcher is killed', async () => {
  const { targets, lines } = await launch()
  process.kill(targets.launcher, 'SIGKILL')
  expect((await lines.next()).done).toBe(true)
})
