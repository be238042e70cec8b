// These tests are not in test/docs, because that directory belongs to the slow tier.
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { renderCommandsPage } from './docs/commands-page.ts'
import { renderConfigurationPage } from './docs/configuration-page.ts'
import { renderJsonSchemas } from './docs/json-schemas.ts'
import { renderMonitoringPage } from './docs/monitoring-page.ts'

const read = (page: string): string => readFileSync(new URL(`../docs/${page}`, import.meta.url), 'utf8')

test('docs/commands.md is what `npm run docs` writes', async () => {
  expect(read('commands.md')).toBe(await renderCommandsPage())
})

test('docs/configuration.md is what `npm run docs` writes', () => {
  expect(read('configuration.md')).toBe(renderConfigurationPage())
})

test('docs/monitoring.md has the table of metrics that `npm run docs` writes', () => {
  expect(read('monitoring.md')).toBe(renderMonitoringPage(read('monitoring.md')))
})

test('the JSON Schemas in deploy/ are what `npm run docs` writes', () => {
  for (const { file, text } of renderJsonSchemas())
    expect(readFileSync(file, 'utf8') === text, file.pathname).toBe(true)
})
