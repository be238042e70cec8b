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

it.each<[string, HclFilesByPath]>([
  ['terragrunt.hcl', { 'terragrunt.hcl': 'novel "a" {}\nnovel "b" {}' }],
  ['terragrunt.hcl', { 'terragrunt.hcl': 'novel = true' }],
  ['terragrunt.hcl', { 'terragrunt.hcl': 'terraform { novel = true }' }],
  ['terragrunt.hcl', { 'terragrunt.hcl': 'terraform {\nnovel {}\n}' }],
  ['terragrunt.hcl.json', { 'terragrunt.hcl.json': '{"novel": {}}' }],
  ['terragrunt.hcl.json', { 'terragrunt.hcl.json': '{"terraform": {"novel": true, "//": "a", "error_hook": {}}}' }],
  ['root.hcl', { 'terragrunt.hcl': 'include { path = "root.hcl" }', 'root.hcl': 'terraform { novel = true }' }],
  ['terragrunt.autoinclude.hcl', { 'terragrunt.hcl': '', 'terragrunt.autoinclude.hcl': 'novel {}' }],
  ['terragrunt.stack.hcl', { 'terragrunt.stack.hcl': 'novel {}' }],
])('an unknown name in %s gets a warning with the newest known Terragrunt: %j', async (file, files) => {
  const reason = expect.stringMatching(/^"novel" .* Terragrunt up to \d/)
  const remedy = expect.stringContaining('exec --record')
  expect((await scanRequirements(files)).problems).toMatchObject([{ file, isWarning: true, reason, remedy }])
})

it('the names of old and new releases of Terragrunt get no warning', async () => {
  const text = 'skip = false\nretryable_errors = []\nvalues {}\noutputs {}\nengine {}\nterraform { mutable = true }'
  expect((await scanRequirements({ 'terragrunt.hcl': text })).problems).toEqual([])
})

it.each<HclFilesByPath>([
  { 'terragrunt.hcl': withSource('engine') },
  { 'terragrunt.hcl.json': '{"engine": {"source": "a"}}' },
])("the source of Terragrunt's engine gets a warning: %j", async (files) => {
  const reason = expect.stringContaining('"engine" block is not followed')
  expect((await scanRequirements(files)).problems).toMatchObject([{ isWarning: true, reason }])
})
