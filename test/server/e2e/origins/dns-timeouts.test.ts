import { execFile, spawnSync } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { RESOLVABLE_HOSTS } from '../../../fixtures/silent-resolver.ts'
import { prefers } from '../../../prerequisites.ts'

/** Makes `unshare` run a script with only loopback, and with its own mounts so that it can replace system files. */
const UNSHARE_ARGS = ['-rnm', 'sh', '-c'] as const

const permitted = prefers(
  'network namespaces',
  spawnSync('unshare', [...UNSHARE_ARGS, 'ip link set lo up && mount --bind /etc/hosts /etc/hosts']).status === 0,
)

test.skipIf(!permitted)('hanging DNS lookups for some origins do not block other origins', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'resolver-'))
  await writeFile(join(directory, 'hosts'), `127.0.0.1 localhost ${RESOLVABLE_HOSTS.join(' ')}\n`)
  await writeFile(join(directory, 'resolv.conf'), 'nameserver 127.0.0.1\noptions timeout:30\n')
  const script = `
    ip link set lo up
    for file in hosts resolv.conf; do mount --bind "$1/$file" "/etc/$file"; done
    exec "$2" "$3"`
  const program = fileURLToPath(new URL('../../../fixtures/silent-resolver.ts', import.meta.url))
  const { stdout } = await promisify(execFile)('unshare', [
    ...UNSHARE_ARGS,
    script,
    'sh',
    directory,
    process.execPath,
    program,
  ])
  await rm(directory, { recursive: true })
  expect(JSON.parse(stdout)).toEqual(RESOLVABLE_HOSTS.map(() => 200))
})
