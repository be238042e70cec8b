import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join, relative } from 'node:path'
import { promisify } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findBuildTime, writeReproducibleTarball } from '../../packaging/archive.ts'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import type { CpuArchitecture } from '../../packaging/node-runtime.ts'
import { writeOfflinePackage } from '../../packaging/package.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'
import { withReadOnlyMount } from './process-isolation.ts'

const run = promisify(execFile)
const TIME = 1_700_000_000

let directory: string
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-package-'))
  await chmod(directory, 0o755)
})
afterAll(() => rm(directory, { recursive: true, force: true }))

describe('the package tarball', () => {
  async function pack(parent: string, order: readonly string[], mode: number): Promise<Buffer> {
    await mkdir(join(directory, parent, 'top/inner'), { recursive: true })
    for (const name of order) {
      const file = join(directory, parent, 'top', name)
      await writeFile(file, `text of ${name}\n`.repeat(5000))
      await chmod(file, name === 'run' ? mode | 0o100 : mode)
      await utimes(file, Math.random() * 1e9, Math.random() * 1e9)
    }
    const file = join(directory, `${parent}.tar.gz`)
    await writeReproducibleTarball(file, { parent: join(directory, parent), name: 'top', time: TIME })
    return readFile(file)
  }

  test('the same files give an identical tarball, regardless of umask, time, location and order', async () => {
    const one = await pack('one', ['b', 'a', 'run', 'inner/c'], 0o600)
    const two = await pack('another', ['inner/c', 'run', 'a', 'b'], 0o664)
    expect(two.equals(one)).toBe(true)
    expect([...one.subarray(0, 10)]).toEqual([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255])
    expect(gunzipSync(one).length).toBeGreaterThan(200_000)
    const { stdout } = await run('tar', ['-tvf', join(directory, 'one.tar.gz'), '--full-time', '--utc'])
    expect(stdout.match(/^\S+ \S+/gm)).toEqual([
      'drwxr-xr-x 0/0',
      '-rw-r--r-- 0/0',
      '-rw-r--r-- 0/0',
      'drwxr-xr-x 0/0',
      '-rw-r--r-- 0/0',
      '-rwxr-xr-x 0/0',
    ])
    expect(stdout.match(/2023-11-14 22:13:20/g)).toHaveLength(6)
  })

  test("a tar failure is reported with tar's error output", async () => {
    const file = join(directory, 'none.tar.gz')
    await expect(
      writeReproducibleTarball(file, { parent: directory, name: 'nothing-here', time: TIME }),
    ).rejects.toThrow(/nothing-here/)
  })

  test('the build time comes from SOURCE_DATE_EPOCH, or else from the last commit', async () => {
    expect(await findBuildTime({ SOURCE_DATE_EPOCH: '12345' })).toBe(12345)
    await expect(findBuildTime({ SOURCE_DATE_EPOCH: 'today' })).rejects.toThrow('SOURCE_DATE_EPOCH')
    const { stdout } = await run('git', ['log', '-1', '--format=%ct'], { cwd: PROJECT_ROOT })
    expect(await findBuildTime({})).toBe(Number(stdout))
  })
})

describe(`the package for linux-${process.arch}`, () => {
  let root: string

  beforeAll(async () => {
    const architecture = process.arch as CpuArchitecture
    const file = await writeOfflinePackage({ architecture, directory: join(directory, 'out'), time: TIME, level: 1 })
    expect(basename(file)).toMatch(/^terramirror-\d+\.\d+\.\d+-linux-(x64|arm64)\.tar\.gz$/)
    await run('tar', ['-xzf', file, '-C', directory])
    root = join(directory, basename(file, '.tar.gz'))
  })

  test('lists a correct checksum for every file in SHA256SUMS', async () => {
    await run('sha256sum', ['--check', '--strict', '--quiet', 'SHA256SUMS'], { cwd: root })
    const entries = await readdir(root, { recursive: true, withFileTypes: true })
    const files = entries
      .filter((entry) => entry.isFile())
      .map((entry) => join(relative(root, entry.parentPath), entry.name))
    const listed = (await readFile(join(root, 'SHA256SUMS'), 'utf8')).match(/(?<=^\w{64} {2}).+$/gm)
    expect(listed?.toSorted()).toEqual(files.filter((name) => name !== 'SHA256SUMS').sort())
  })

  test('includes all third-party licenses, and an SBOM without a timestamp or serial number', async () => {
    const sbom = await readFile(join(root, 'sbom.cdx.json'), 'utf8')
    const { components, serialNumber, metadata, dependencies } = JSON.parse(sbom)
    expect({ serialNumber, time: metadata.timestamp }).toEqual({})
    const names = components.map(({ name }: { name: string }) => name) as string[]
    expect(names).toEqual(expect.arrayContaining(['zod', 'yaml', 'undici', 'openpgp', `node-linux-${process.arch}`]))
    expect(names).not.toContain('vitest')
    const refs = new Set([metadata.component, ...components].map((each: Record<string, string>) => each['bom-ref']))
    expect(dependencies.map(({ ref }: { ref: string }) => ref)).toEqual([...refs])
    for (const { dependsOn } of dependencies) for (const ref of dependsOn) expect(refs).toContain(ref)
    const licenses = await readFile(join(root, 'lib/THIRD-PARTY-LICENSES.txt'), 'utf8')
    for (const { name, version } of components) {
      if (!name.startsWith('node-linux-')) expect(licenses).toContain(`\n${name} ${version} (`)
    }
    expect(licenses).toContain('GNU LESSER GENERAL PUBLIC LICENSE')
    expect(await readFile(join(root, 'node/LICENSE'), 'utf8')).toContain('Node.js is licensed')
  })

  test('contains no paths of the build machine', async () => {
    const paths = [PROJECT_ROOT.replace(/\/$/, ''), directory, 'terramirror-package-']
    const found = spawnSync('grep', ['-rIlF', ...paths.flatMap((path) => ['-e', path]), root], { encoding: 'utf8' })
    expect({ found: found.stdout, status: found.status }).toEqual({ found: '', status: 1 })
  })

  test('serves from a read-only tree in an empty environment, through a link, and stops at SIGTERM', async () => {
    await using origin = await startOrigin()
    const { sha256 } = (await origin.publish({ provider: 'acme/widget', version: '1.0.0' })).package('linux_amd64')
    await mkdir(join(directory, 'links'))
    await symlink(join(root, 'terramirror'), join(directory, 'links/absolute'))
    await symlink('absolute', join(directory, 'links/relative'))
    const link = join(directory, 'links/relative')
    await using mirror = await spawnMirror({ origin, program: withReadOnlyMount(root, ['env', '-i', link]) })
    expect((await mirror.request('/healthz')).json()).toEqual({ status: 'ok' })
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect(archive.status, mirror.logText).toBe(200)
    const hashes = async () => (await mirror.version('acme/widget', '1.0.0')).json().archives.linux_amd64.hashes
    await expect.poll(hashes).toEqual([`zh:${sha256}`, expect.stringMatching(/^h1:/)])
    expect((await mirror.request('/install/terramirror.tgz')).status).toBe(200)
    const exited = once(mirror.child, 'exit')
    mirror.child.kill('SIGTERM')
    expect(await exited).toEqual([0, null])
  })

  const hasSystemd = hasPrograms('systemd-analyze')
  test.runIf(hasSystemd)('includes a systemd unit that systemd-analyze accepts and rates as hardened', async () => {
    const text = await readFile(join(root, 'systemd/terramirror.service'), 'utf8')
    const unit = join(directory, 'terramirror.service')
    await writeFile(unit, text.replaceAll('/opt/terramirror/', `${root}/`))
    const { stderr } = await run('systemd-analyze', ['verify', '--man=no', unit])
    expect(stderr).toBe('')
    const { stdout } = await run('systemd-analyze', ['security', '--offline=true', unit])
    const [, exposure] = /Overall exposure level for \S+: ([\d.]+)/.exec(stdout) ?? []
    expect(Number(exposure)).toBeLessThan(1.5)
  })
})
