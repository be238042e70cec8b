import { serveLimitedTasks } from '../../base/limited-process/serve-tasks.ts'
import { readModuleInterface } from '../../terraform/hcl/module-interface.ts'
import type { ModuleReaderTask } from '../mirror/modules/module-reader.ts'
import { summarizeModuleCalls } from '../mirror/modules/module-summary.ts'

/* The program that reads modules for `ModuleReader`. */
await serveLimitedTasks<ModuleReaderTask>(async (task, files) => {
  if (task.kind === 'calls') return await summarizeModuleCalls(files, task.subfolder)
  if (task.kind === 'interface') return readModuleInterface(files)
  // Listings do not need these libraries.
  const { renderMarkdown } = await import('../ui/markdown.ts')
  const [markdown = ''] = files.values()
  return renderMarkdown(markdown, { isServed: () => false, topLevel: 3, idPrefix: 'readme-' }).html
})
