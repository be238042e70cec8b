import fc from 'fast-check'
import { expect, test } from 'vitest'
import { prepareModuleUpload } from '../../../src/operator/publish/module-release.ts'
import { omitScriptOutputs } from '../../../src/operator/publish/script-outputs.ts'
import { tempDirectoryWithFiles } from '../../server/in-house/in-house-fixture.ts'

type Files = Record<string, string>

/** In Terraform files, `@` stands for `${path.module}`, `#` for `$`, and `;` for a line break. */
async function releaseOf(files: Files, strict = false) {
  const expand = (text: string) => text.replaceAll('@', '#{path.module}').replaceAll('#', '$').replaceAll(';', '\n')
  const entries = Object.entries(files).map(([path, text]) => [path, path.includes('.tf') ? expand(text) : text])
  await using resources = new AsyncDisposableStack()
  const options = { include: [], exclude: [], name: 'network', system: 'aws', version: '1.0.0', strict }
  return await prepareModuleUpload([await tempDirectoryWithFiles(Object.fromEntries(entries))], options, resources)
}

const errorsOf = async (files: Files, strict = false) => (await releaseOf(files, strict)).errors

/** Which of two ignored directories stop the release. */
async function usedBy(main: string, files: Files = {}): Promise<string[]> {
  const ignored = { '.gitignore': 'build/\ndist/', 'build/app': '', 'dist/app': '' }
  const errors = await errorsOf({ 'main.tf': main, ...ignored, ...files })
  return errors.flatMap((error) => error.match(/\w+(?=\/app\b)/g) ?? error)
}

const resource = (body: string) => `resource "terraform_data" "a" {;${body};};`
const running = (command: string, more = '') => resource(`provisioner "local-exec" {;command = "${command}";${more};}`)
const locals = (body: string) => `locals {;${body};};`

test.each<[string, Files?]>([
  [`variable "a" { default = "dist" };${locals('a = { path = "@/#{var.a}", stage = "build" }')}`],
  [`variable "a" { type = object({ b = optional(string, "dist") }) };${locals('a = "@/#{var.a.b}"')}`],
  [locals('a = var.a ? "dist" : "b"; b = coalesce(var.b, local.a); c = format("%s/%s", "@", local.b)')],
  [locals('a = { x = { path = "dist" } }; b = "@/#{local.a[var.a].path}"')],
  [locals('a = "@/#{yamldecode(file("@/a.yaml")).path}"'), { 'a.yaml': 'path: dist' }],
  [resource('for_each = { dist = 1 }; input = "@/#{each.key}"')],
  ['module "m" {;source = "./m";a = path.module;b = "dist";}', { 'm/a.tf': locals('a = "#{var.a}/#{var.b}"') }],
])('a string counts as a reference to a directory if it can become part of a path: %s', async (main, files = {}) => {
  expect(await usedBy(main, files)).toEqual(['dist'])
})

test.each<[string, Files]>([
  [running('make -C @ -f Makefile'), { Makefile: 'all: build/app\n\tbuild/app dist\nbuild/app:\n\tcc -o $@ a.c' }],
  [
    running('make build -f Makefile', 'working_dir = path.module'),
    { Makefile: 'all:\n\tcc -o build/app\n\tunzip -q -o dist/app' },
  ],
  [running('docker build -t a @'), { Dockerfile: 'COPY dist/app /\nCOPY --from=a build/app /' }],
  [running('docker build @'), { Dockerfile: 'COPY a \\\n dist /\nRUN a && \\\n b build\nCMD ["build/app"]' }],
  [running('cd @ && docker build -f other . && dist/app'), { Dockerfile: 'COPY build /' }],
  [running('make -C @ -j2 build && make -C dist'), {}],
  [running('docker build @'), { Dockerfile: 'COPY package.json dist /', 'package.json': '{ "main": "build/app" }' }],
  [running('cd @ && make zip && dist/app'), { Makefile: 'lint:\n\tbuild/app' }],
])("a build command's inputs count as used by the module, but its outputs do not: %s", async (main, files) => {
  expect(await usedBy(main, files)).toEqual(['dist'])
})

test('publish only warns if the module refers to a file in .terraformignore, even with --strict', async () => {
  const files = { '.terraformignore': 'dist/\ndocs/', 'dist/app': '', 'docs/a.md': '' }
  expect(await releaseOf({ ...files, 'main.tf': running('cd @ && dist/app') }, true)).toMatchObject({
    errors: [],
    warnings: ['main.tf:3 may use files that .terraformignore leaves out (see --include): dist/app.'],
  })
})

test('an ignored file of a symbol library stops the release, unlike other files beside it', async () => {
  const library = { '.gitignore': 'b.*', 'lib/a.sym.hcl': '', 'lib/b.sym.hcl': '', 'lib/b.txt': '' }
  expect(await errorsOf({ ...library, 'main.tf': 'symbols "a" { source = "./lib" }' })).toEqual([
    expect.stringMatching(/^OpenTofu may use lib\/b\.sym\.hcl, .*--exclude\.$/),
  ])
})

test('paths that appear only in a README do not count as used by the module', async () => {
  expect(await usedBy(locals('a = "@/fn"'), { 'fn/README.md': 'build/app', 'fn/run': 'dist/app' })).toEqual(['dist'])
})

test('an LFS pointer blocks publishing if it is next to a file that the module passes to a tool', async () => {
  const files = { 'play/site.yml': '', 'play/dist/app': 'version https://git-lfs.github.com/spec/v1\n' }
  expect(await usedBy(running('ansible-playbook @/play/site.yml'), { ...files, '.gitignore': '' })).toEqual(['dist'])
})

test('publish --strict suggests only --include for an ignored file that the module may use', async () => {
  const errors = await errorsOf({ 'main.tf': locals('a = "@/a"'), '.gitignore': 'a', a: '' }, true)
  expect(errors.join().match(/--\w+ '\/a'/g)).toEqual(["--include '/a'"])
})

const LEFTOVERS = { '.gitignore': '*.zip\nvendor/\n*.so', 'a.zip': '', 'vendor/a.py': '', 'fn/a.py': '', 'fn/a.so': '' }
const script = (text: string) => ({ 'main.tf': running('sh @/run.sh'), 'run.sh': `cd "$(dirname "$0")"\n${text}\n` })
const withDefault = (rest: string) => ({ 'main.tf': `variable "a" { default = "a.zip" };${rest}` })

test.each<Files>([
  script('tar -czf a.zip src'),
  script('tar cJf "./a.zip" src'),
  script('tar -C src --create \\\n  --file=a.zip .'),
  script('rm -f a.zip\nzip -q -r9 a.zip src'),
  script('OUT="a.zip"\nrm -f "$OUT"\nzip -r "$OUT" src'),
  script('mkdir -p vendor\npip install -r requirements.txt -t vendor/\nzip -r a.zip vendor'),
  script('python3 -m pip install --target=vendor requests'),
  { 'main.tf': running('tar -czf @/a.zip src') },
  withDefault(resource('s3_key = var.a')),
  { ...withDefault(''), 'modules/b/main.tf': locals('a = path.module') },
])('a file that a script writes, or that only a default names, stops only --strict: %j', async (files) => {
  expect(await releaseOf({ ...LEFTOVERS, ...files })).toMatchObject({
    errors: [],
    warnings: [expect.stringMatching(/not in git.*a\.zip.*vendor/)],
  })
  expect((await errorsOf({ ...LEFTOVERS, ...files }, true)).join()).toContain("--exclude '/a.zip'")
})

test.each<Files>([
  script('tar -xzf a.zip -C src --exclude cache'),
  script('tar -rf a.zip src'),
  script('if [ -n "$REBUILD" ]; then\ntar -czf a.zip src\nfi\naws s3 cp a.zip s3://bucket'),
  script('(cd src && tar -czf a.zip .)\ncat a.zip'),
  script('OUT=a.zip\ntest -n "$REBUILD" && zip -r $OUT src\nunzip $OUT'),
  script('tar -czf b.tgz a.zip'),
  script('zip -r b.zip vendor'),
  script('zip -g a.zip settings.json'),
  script('zip a.zip -d tests'),
  script('unzip a.zip\nzip -r a.zip src'),
  script('OUT=a.zip\nunzip $OUT\nzip -r $OUT src'),
  script('# cd src && zip a.zip .\necho "run zip a.zip first"\nunzip a.zip'),
  script('pip install -t build a.zip'),
  script('pip install -t fn requests\nzip -r b.zip fn'),
  script('pip install -t . requests\n./vendor/a.py'),
  { ...script('zip a.zip src'), 'hash.tf': locals('a = filemd5("@/a.zip")') },
  withDefault(locals('a = "x#{filemd5(var.a)}"')),
  withDefault(resource('filename = var.a')),
  { ...withDefault(''), 'b.tf': locals('a = path.module') },
  { ...withDefault('module "m" {;source = "./m";a = var.a;}'), 'm/a.tf': locals('a = file(var.a)') },
])('a file that the module may also read still stops the release: %j', async (files) => {
  expect(await errorsOf({ ...LEFTOVERS, ...files })).toEqual([expect.stringContaining('may use')])
})

test('omitting the outputs of a script keeps its line numbers, and a file that it reads first', () => {
  const word = fc.constantFrom('tar -cf', 'zip', 'pip install -t', 'rm', 'a', 'A=a', '$A', '"', '#', ';', '\n', '\\\n')
  fc.assert(
    fc.property(fc.array(word, { maxLength: 30, size: 'max' }), (words) => {
      const text = `cat a\n${words.join(' ')}`
      const lines = omitScriptOutputs(text, new Set()).split('\n')
      expect([lines[0], lines.length]).toEqual(['cat a', text.split('\n').length])
    }),
  )
})
