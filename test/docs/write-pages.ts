import { readFile, writeFile } from 'node:fs/promises'
import { renderDockerignore } from '../../packaging/shipped-files.ts'
import { renderCommandsPage } from './commands-page.ts'
import { renderConfigurationPage } from './configuration-page.ts'
import { renderJsonSchemas } from './json-schemas.ts'
import { renderMonitoringPage } from './monitoring-page.ts'

/** `npm run docs`: writes the pages, the parts of pages and the other files that are made from the code. */
const docs = new URL('../../docs/', import.meta.url)
await writeFile(new URL('configuration.md', docs), renderConfigurationPage())
await writeFile(new URL('commands.md', docs), await renderCommandsPage())
const monitoring = new URL('monitoring.md', docs)
await writeFile(monitoring, renderMonitoringPage(await readFile(monitoring, 'utf8')))
for (const { file, text } of renderJsonSchemas()) await writeFile(file, text)
await writeFile(new URL('../.dockerignore', docs), renderDockerignore())
