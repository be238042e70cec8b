import { execFile, spawnSync } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { KNOWN_HOSTS } from '../../../fixtures/silent-resolver.ts'
import { prefers } from '../../../prerequisites.ts'

/** Runs `sh -c SCRIPT` where loopback is the only network, and files can be put over those of the system. */
const ALONE = ['-rnm', 'sh', '-c'] as const

const permitted = prefers(
  'network namespaces',
  spawnSync('unshare', [...ALONE, 'ip link set lo up && mount --bind /etc/hosts /etc/hosts']).status === 0,
)

test.skipIf(!permitted)('origins whose names nobody resolves do not hold up the others', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'resolver-'))
  await writeFile(join(folder, 'hosts'), `127.0.0.1 localhost ${KNOWN_HOSTS.join(' ')}\n`)
  await writeFile(join(folder, 'resolv.conf'), 'nameserver 127.0.0.1\noptions timeout:30\n')
  const script = `
    ip link set lo up
    for file in hosts resolv.conf; do mount --bind "$1/$file" "/etc/$file"; done
    exec "$2" "$3"`
  const program = fileURLToPath(new URL('../../../fixtures/silent-resolver.ts', import.meta.url))
  const { stdout } = await promisify(execFile)('unshare', [...ALONE, script, 'sh', folder, process.execPath, program])
  await rm(folder, { recursive: true })
  expect(JSON.parse(stdout)).toEqual(KNOWN_HOSTS.map(() => 200))
})
