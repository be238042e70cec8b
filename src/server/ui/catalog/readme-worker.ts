import { parentPort } from 'node:worker_threads'
import { exitThreadOnStopRequest } from '../../../base/concurrency/stoppable-thread.ts'
import { renderMarkdown } from '../markdown.ts'

/*
 * The thread that `renderReadme` starts for one README. It responds to the Markdown with its HTML, or fails.
 */
exitThreadOnStopRequest()
parentPort?.once('message', (text: string) => {
  parentPort?.postMessage(renderMarkdown(text, { isServed: () => false, topLevel: 3, idPrefix: 'readme-' }).html)
})
