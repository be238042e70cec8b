import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, cp, mkdir, realpath, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { getCACertificates } from 'node:tls'
import { promisify } from 'node:util'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'

const run = promisify(execFile)
const SUITE = 'trixie'
const BASE = 'localhost/base'
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/** An image's root directory, and the settings with which an engine starts it. */
export interface BuiltImage extends AsyncDisposable {
  readonly root: string
  readonly config: {
    readonly User: string
    readonly WorkingDir: string
    readonly Env: readonly string[]
    readonly Entrypoint: readonly string[]
    readonly Cmd: readonly string[]
    readonly Healthcheck: { readonly Test: readonly string[] }
  }
}

/**
 * Runs a `buildah build` command that names its image `terramirror`, in a clone that only its owner can read. Pulls no
 * image, and keeps buildah's storage in `directory`. Needs root, debootstrap and the Debian and npm registries.
 */
export async function buildImage(command: string, directory: string): Promise<BuiltImage> {
  const env = { ...process.env, BUILDAH_ISOLATION: 'chroot', CONTAINERS_STORAGE_CONF: join(directory, 'storage.conf') }
  const shell = async (script: string, ...args: string[]) =>
    (await run('bash', ['-eo', 'pipefail', '-c', script, 'bash', ...args], { cwd: directory, env, maxBuffer: 1e8 }))
      .stdout
  const storage = `[storage]\ngraphroot = "${directory}/storage"\nrunroot = "${directory}/run"\n`
  await writeFile(env.CONTAINERS_STORAGE_CONF, storage)
  // npm may need this machine's CAs to reach its registry.
  await mkdir(join(directory, 'home'))
  await writeFile(join(directory, 'home/ca.pem'), getCACertificates().join('\n'))
  await writeFile(join(directory, 'home/.npmrc'), 'cafile=/root/ca.pem\n')
  await shell(
    `base=$(buildah from scratch)
    buildah add "$base" "$1" /
    buildah copy "$base" home /root
    buildah config --env PATH=${PATH} "$base"
    buildah commit --rm "$base" ${BASE}`,
    await makeBase(),
  )
  await shell(
    `umask 077
    git clone --quiet "$1" clone
    cd clone
    git -C "$1" diff --binary HEAD | git apply --allow-empty
    echo secret | tee deploy/config.yaml deploy/.env docs/runbook.md >>deploy/compose.yaml
    ${command.replace(/ \.$/, ` --pull-never --build-arg BASE=${BASE} .`)}`,
    PROJECT_ROOT,
  )
  return {
    config: JSON.parse(await shell('buildah inspect --type image terramirror')).Docker.config,
    root: (await shell('buildah mount "$(buildah from --pull-never terramirror)"')).trim(),
    [Symbol.asyncDispose]: async () => void (await shell('buildah rm --all')),
  }
}

/** Debian with Node.js and npm, as the official image has them. Kept for the next run: it takes a minute. */
async function makeBase(): Promise<string> {
  const archive = join(tmpdir(), `terramirror-test-base-${SUITE}-${process.version}.tar`)
  if (existsSync(archive)) return archive
  const root = `${archive}.root`
  await rm(root, { recursive: true, force: true })
  await run('debootstrap', ['--variant=minbase', SUITE, root], { maxBuffer: 1e8 })
  const npm = dirname(dirname(await realpath((await run('which', ['npm'])).stdout.trim())))
  await copyFile(process.execPath, join(root, 'usr/local/bin/node'))
  await cp(npm, join(root, 'usr/local/lib/node_modules/npm'), { recursive: true, dereference: true })
  await symlink('../lib/node_modules/npm/bin/npm-cli.js', join(root, 'usr/local/bin/npm'))
  const excluded = ['--exclude=./dev/*', '--exclude=*.deb']
  await run('tar', ['-cf', `${archive}.part`, ...excluded, '-C', root, '.'], { maxBuffer: 1e8 })
  await rename(`${archive}.part`, archive)
  await rm(root, { recursive: true, force: true })
  return archive
}
