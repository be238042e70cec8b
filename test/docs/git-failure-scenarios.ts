import { join } from 'node:path'
import { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import { getTestToken } from '../server/access/two-teams.ts'
import { EXAMPLE_REGISTRY_HOST, type FailureScenario } from './troubleshooting-setup.ts'

interface GitOptions {
  readonly ref?: string
  /** A file in the mirror's directory. Default: its CA. */
  readonly caFile?: string
  readonly hasToken?: boolean
  readonly originStatus?: number
}

/** The mirror serves the repositories whose names start with `git-`. */
export const GIT_FAILURE_SCENARIOS: Readonly<Record<string, FailureScenario>> = {
  'git-untrusted': ofRepository({ caFile: 'origin-ca.pem' }),
  'git-ca-unreadable': ofRepository({ caFile: 'nowhere.pem' }),
  'git-token-missing': ofRepository({ hasToken: false }),
  'git-commit-missing': ofRepository({ ref: '1'.repeat(40) }),
  'git-tag-missing': ofRepository({ ref: 'v9.9.9' }),
  'git-origin-fails': ofRepository({ originStatus: 500 }),
  'git-banned': ofRepository({}),
  'repository-not-served': ofRepository({}),
}

function ofRepository({ ref = 'v1.0.0', caFile = 'mirror-ca.pem', hasToken = true, originStatus }: GitOptions): FailureScenario {
  return async ({ origin, mirror, opened }, source) => {
    const name = source.replace(`${EXAMPLE_REGISTRY_HOST}/`, '')
    const repository = opened.use(await TestGitRepository.create())
    await repository.commit({ 'main.tf': '' }, { tag: 'v1.0.0' })
    origin.serveGit(name, repository)
    if (originStatus !== undefined) origin.fault({ repository: name }, { status: originStatus })
    const settings = [
      [`url.${mirror.url}git/${EXAMPLE_REGISTRY_HOST}/.insteadOf`, `https://${EXAMPLE_REGISTRY_HOST}/`],
      ['http.sslCAInfo', join(mirror.directory, caFile)],
      ...(hasToken ? [['http.extraHeader', `Authorization: Bearer ${getTestToken('ci')}`]] : []),
    ]
    const variables = settings.flatMap(([key, value], index) => [
      [`GIT_CONFIG_KEY_${index}`, key],
      [`GIT_CONFIG_VALUE_${index}`, value],
    ])
    return {
      module: { source: `git::https://${EXAMPLE_REGISTRY_HOST}/git/${name}.git?ref=${ref}` },
      env: { ...Object.fromEntries(variables), GIT_CONFIG_COUNT: String(settings.length), GIT_TERMINAL_PROMPT: '0' },
    }
  }
}
