import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, matchesGlob } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { copyShippedFiles, listShippedSourceFiles, renderDockerignore } from '../../packaging/shipped-files.ts'
import { InstalledManual } from '../../src/server/http/routes/manual.ts'

const CHART = 'deploy/helm/terramirror/'
const FOREIGN = [
  ...['config.yaml', '.env', 'deploy/config.yaml', 'deploy/.env', 'deploy/tls.key', 'deploy/compose.yaml~'],
  ...[`${CHART}my-values.yaml`, `${CHART}.env`, 'deploy/kubernetes/overlays/prod/config.yaml'],
  ...['deploy/prod/compose.yaml', 'deploy/config.example.yaml', 'docs/runbook.md', 'docs/ours/README.md'],
  ...['docs/images/network.png', 'dist/key.pem', 'dist/secrets.sh', 'src/id_rsa', 'packaging/files/.env'],
]

let clone: string
beforeAll(async () => {
  clone = await mkdtemp(join(tmpdir(), 'test-shipped-'))
  await copyShippedFiles(PROJECT_ROOT, clone)
  await copyFile(join(PROJECT_ROOT, 'package.json'), join(clone, 'package.json'))
  for (const path of FOREIGN) {
    await mkdir(dirname(join(clone, path)), { recursive: true })
    await writeFile(join(clone, path), 'secret')
  }
})
afterAll(() => rm(clone, { recursive: true }))

const findForeign = (paths: readonly string[]) => FOREIGN.filter((path) => paths.includes(path))

test('"files" in package.json names every file of the manual and of deploy, one by one', () => {
  const paths = ['docs', 'deploy', ':(glob)*.md', 'LICENSE', 'config.example.yaml']
  const tracked = execFileSync('git', ['ls-files', ...paths], { cwd: PROJECT_ROOT, encoding: 'utf8' })
  expect(listShippedSourceFiles().sort()).toEqual(tracked.trim().split('\n').sort())
})

test("npm packs every listed file, and none of a user's", () => {
  const flags = ['--dry-run', '--ignore-scripts', '--offline', '--json']
  const [{ files }] = JSON.parse(execFileSync('npm', ['pack', ...flags], { cwd: clone, encoding: 'utf8' }))
  const packed = files.map(({ path }: { path: string }) => path)
  expect(packed.sort()).toEqual([...listShippedSourceFiles(), 'package.json'].sort())
})

test.each(['', CHART])(
  "a package of '%s' gets none of a user's files, and builds without a removed one",
  async (prefix) => {
    const target = await mkdtemp(join(clone, 'target-'))
    await copyShippedFiles(clone, target, prefix)
    expect(globSync(FOREIGN, { cwd: target })).toEqual([])
    await rm(join(target, CHART, 'values-aks.yaml'))
    await copyShippedFiles(target, join(target, 'again'), prefix)
  },
)

test("a mirror that runs in a clone serves none of a user's files", async () => {
  const { paths } = await InstalledManual.open(pathToFileURL(`${clone}/`))
  expect(paths).toContain('docs/images/demo.svg')
  expect(findForeign(paths)).toEqual([])
})

test("the image's build context has none of a user's files, nor the manifests that users edit", () => {
  const text = readFileSync(join(PROJECT_ROOT, '.dockerignore'), 'utf8')
  expect(text, 'run "npm run docs"').toBe(renderDockerignore())
  const allowed = text.match(/(?<=^!).+/gm) ?? []
  const isSent = (path: string) => allowed.some((each) => matchesGlob(path, each) || path.startsWith(`${each}/`))
  expect([...FOREIGN, 'deploy/compose.yaml', `${CHART}values.yaml`, 'src/main.ts'].filter(isSent)).toEqual([
    'src/main.ts',
  ])
})
