import { expect, test } from 'vitest'
import { readToken } from '../../fixtures/admin-client.ts'
import { GitStage, itemOf } from '../../fixtures/git-stage.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { signIn } from './console-client.ts'
import { visit } from './visit.ts'

test.runIf(hasPrograms('git'))(
  'a cloned repository is in the catalog with its tags, and in the console with its caller',
  async () => {
    await using stage = await GitStage.open()
    await stage.publish('net')
    await using mirror = await stage.start({ page: { catalog: 'all' } })
    await stage.clone(mirror, 'net')
    expect((await visit(mirror, '/browse/repositories')).text).toContain('git/acme/net')
    expect((await visit(mirror, `/browse/repositories/${HOST}/git/acme/net`)).text).toContain(
      `${itemOf('net')}.git?ref=v1.0.0`,
    )
    expect((await visit(mirror, '/')).html).toContain('insteadOf')

    const { open, post } = await signIn(mirror, await readToken(mirror))
    expect((await open(`item?q=${encodeURIComponent(itemOf('net'))}`)).text).toMatch(/Last fetched by .* 127\.0\.0\.1/)
    expect((await post('verify', { q: itemOf('net') })).status).toBe(303)
    expect((await post('purge', { q: itemOf('net') })).text).toContain('Deleted 1 archive')
  },
)
