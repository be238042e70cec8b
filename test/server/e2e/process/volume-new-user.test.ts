import { execFileSync, spawnSync } from 'node:child_process'
import { stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { MIRROR_PROCESS_ENV, spawnMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { asUnprivilegedUser, canUseMountNamespaces } from '../../../packaging/process-isolation.ts'
import { PROGRAM } from '../../../programs.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'

test.runIf(canUseMountNamespaces && findGitHttpBackend())(
  "a new user with only fsGroup's access updates a git repository, records that use, and is not told to run chmod",
  async () => {
    await using testbed = await GitTestbed.open()
    await using temp = await createTempDirectory()
    const repository = await testbed.publish('net')
    const options = { ...testbed.options(), directory: temp.path }
    await using first = await startMirror(options)
    await testbed.clone(first, 'net')
    await first.stop()
    const head = join(first.dataDir, 'git', REGISTRY_HOST, 'git/acme/net.git/HEAD')
    await utimes(head, 1, 1)
    execFileSync('chmod', ['-R', 'g+rwX', temp.path])
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })

    await using second = await spawnMirror({ ...options, program: asUnprivilegedUser(PROGRAM) })
    expect(await runAdminCommand(second, 'warm', `${getGitItemName('net')}?ref=v2.0.0`)).toMatchObject({ code: 0 })
    expect(await testbed.clone(second, 'net')).toBe('# two')
    // After a restart, evictions start from this time.
    expect((await stat(head)).mtimeMs).toBeGreaterThan(1_000)

    expect(second.logText).toContain("harmless if it is the pod's fsGroup")
    const [program, ...args] = asUnprivilegedUser([...PROGRAM, 'doctor', '--offline'])
    const { stdout } = spawnSync(program, args, { cwd: temp.path, env: MIRROR_PROCESS_ENV, encoding: 'utf8' })
    expect(stdout).toMatch(/^warning +state folder: .*belongs to uid 0.*fsGroup/m)
  },
)
