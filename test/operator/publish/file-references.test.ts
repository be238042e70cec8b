import { expect, test } from 'vitest'
import { prepareModuleUpload } from '../../../src/operator/publish/module-release.ts'
import { tempDirectoryWithFiles } from '../../server/in-house/in-house-fixture.ts'

type Files = Record<string, string>

/** In Terraform files, `@` stands for `${path.module}`, `#` for `$`, and `;` for a line break. */
async function releaseOf(files: Files, strict = false) {
  const expand = (text: string) => text.replaceAll('@', '#{path.module}').replaceAll('#', '$').replaceAll(';', '\n')
  const entries = Object.entries(files).map(([path, text]) => [path, path.includes('.tf') ? expand(text) : text])
  await using resources = new AsyncDisposableStack()
  const options = { include: [], exclude: [], name: 'network', version: '1.0.0', strict }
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
