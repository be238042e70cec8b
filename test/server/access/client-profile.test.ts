import { expect, test } from 'vitest'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { NO_UPSTREAM_ORIGIN } from '../in-house/in-house-fixture.ts'

test.each([
  [
    'git.example.com',
    '**',
    { include: ['git.example.com/scm/red/*'] },
    ['scm/', 'scm/red/'],
    ['scm/blue/', 'scm/red/net/'],
  ],
  ['git.example.com', 'scm/**', { exclude: ['git.example.com/scm/blue/**'] }, ['scm/red/a/'], ['scm/Blue/', 'other/']],
  ['dev.azure.com', '*/**', { include: ['dev.azure.com/red/**'] }, ['v3/', 'v3/red/'], ['v3/blue/']],
])(
  'for the git host %s with %s and the policy %j, the client profile lists only usable aliases',
  async (host, pattern, git, shown, hidden) => {
    const aliases = [undefined, ...shown, ...hidden].map((path, index) => ({
      prefix: `git@alias${index}.example:`,
      path,
    }))
    const config = {
      mode: 'sealed',
      origins: { 'a.example': {} },
      git: { [host]: { include: [pattern], aliases } },
      policy: { git },
    }
    await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
    expect((await mirror.request('/v1/client')).json().git[host].aliases).toEqual(aliases.slice(0, 1 + shown.length))
  },
)
