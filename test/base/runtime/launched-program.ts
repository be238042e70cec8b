import { receiveNodeLauncherSignals, restartWithBundledNode } from '../../../src/base/runtime/bundled-node.ts'

/* A program behind the launcher. It prints each signal that it listens for, and SIGUSR2 makes it exit with 7. */

if (process.connected) {
  receiveNodeLauncherSignals()
  for (const signal of process.argv.slice(2)) process.on(signal, () => console.log(signal))
  process.on('SIGUSR2', () => process.exit(7))
  setInterval(() => undefined, 60_000)
  console.log('ready')
} else {
  restartWithBundledNode()
}
