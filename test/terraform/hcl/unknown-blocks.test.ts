import { expect, it } from 'vitest'
import { type HclFilesByPath, scanRequirements } from './scan-fixture.ts'

const withSource = (head: string) => `${head} {\n  source = "https://user:secret@example.test/a"\n}\n`
const NOVEL = withSource('novel "a"')

it.each<[string, HclFilesByPath]>([
  ['main.tf', { 'main.tf': NOVEL }],
  ['main.tofu', { 'main.tofu': withSource('novel') }],
  ['m/main.tf', { 'main.tf': 'module "m" { source = "./m" }', 'm/main.tf': NOVEL }],
  ['main.tf.json', { 'main.tf.json': '{"novel": {"source": "a"}}' }],
  ['main.tf.json', { 'main.tf.json': '{"novel": [{"a": {"b": [{"source": "a"}]}}]}' }],
  ['a.tftest.hcl', { 'a.tftest.hcl': NOVEL }],
  ['a.tfcomponent.hcl', { 'a.tfcomponent.hcl': NOVEL }],
  ['a.tfcomponent.json', { 'a.tfcomponent.json': '{"novel": {"a": {"source": "a"}}}' }],
  ['terragrunt.hcl', { 'terragrunt.hcl': NOVEL }],
  ['terragrunt.hcl.json', { 'terragrunt.hcl.json': '{"novel": {"source": "a"}}' }],
  ['root.hcl', { 'terragrunt.hcl': 'include { path = "root.hcl" }', 'root.hcl': NOVEL }],
  ['terragrunt.stack.hcl', { 'terragrunt.stack.hcl': NOVEL }],
  [
    'terragrunt.hcl (generated a.tf)',
    {
      'terragrunt.hcl': `generate "a" {\n  path = "a.tf"\n  contents = <<E\nnovel {\nsource = "#{run_cmd("a")}"\n}\nE\n}\n`,
    },
  ],
])('an unknown block with a source gets a warning in %s', async (file, files) => {
  const { problems, calls } = await scanRequirements(files, '', 'tofu')
  expect(problems).toMatchObject([{ file, line: 1, isWarning: true, reason: expect.stringContaining('"novel"') }])
  expect(calls).toEqual([])
  expect(JSON.stringify(problems)).not.toContain('secret')
})

it.each<HclFilesByPath>([
  { 'main.tf': ['locals', 'provider "a"', 'resource "a_b" "c"'].map(withSource).join('') },
  { 'main.tf': 'novel "a" {\n  size = 1\n}\n' },
  { 'main.tf.json': '{"output": {"source": {"value": {"source": "a"}}}, "//": {"source": "a"}}' },
  { 'a.tftest.hcl': withSource('mock_provider "a"') + withSource('variables') },
  { 'terragrunt.hcl': `${withSource('locals')}inputs = { source = "a" }\n` },
  { 'terragrunt.hcl.json': '{"inputs": {"source": "a"}, "dependency": {"source": {"config_path": "a"}}}' },
])('a setting that is named source, and an unknown block without a source, get no warning: %j', async (files) => {
  expect((await scanRequirements(files)).problems).toEqual([])
})
