import { join } from 'node:path'
import { SERVER_NODE_ENVIRONMENT, SERVER_NODE_FLAGS } from '../src/base/runtime/bundled-node.ts'
import { NO_DEBUGGER_FLAG } from '../src/base/runtime/service-signals.ts'

/** `npm start`: runs the built mirror with its memory settings. They only take effect in a new process. */
const program = join(import.meta.dirname, '..', 'dist', 'terramirror.js')
const args = [program, 'serve', ...process.argv.slice(2)]
if (process.platform !== 'win32') {
  process.execve?.(process.execPath, [process.execPath, ...SERVER_NODE_FLAGS, NO_DEBUGGER_FLAG, ...args], {
    ...SERVER_NODE_ENVIRONMENT,
    ...process.env,
  })
}
// Windows cannot replace a running process.
process.argv = [process.execPath, ...args]
await import(new URL('../dist/terramirror.js', import.meta.url).href)
