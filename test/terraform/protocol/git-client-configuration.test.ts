import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import {
  formatGitClientConfiguration,
  GIT_SETUP_SNIPPET_FORMATS,
  type GitSetupSnippetFormat,
} from '../../../src/terraform/protocol/git-client-configuration.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'

const hosts = { 'github.com': {}, 'git.acme.example:8443': {} }
const options = { baseUrl: 'https://mirror.example/x/', hosts, client: 'terraform' } as const

/** The variables that a CI system gives to `init`. Only a pod has them from its start: it checks nothing out. */
function variablesOf(target: GitSetupSnippetFormat, text: string): Record<string, string> {
  if (target === 'gitconfig') return {}
  const parsed = parse(text)
  if (target === 'github') return parsed[0].env
  if (target === 'pod')
    return Object.fromEntries(parsed.env.map(({ name, value }: Record<string, string>) => [name, value]))
  const printed = execFileSync('sh', ['-ec', `${parsed.before_script}\nenv`], { encoding: 'utf8' })
  return Object.fromEntries(Array.from(printed.matchAll(/^(GIT_CONFIG_\w+)=(.*)$/gm), (match) => match.slice(1)))
}

test("the git settings for CI do not apply to the job's own checkout", () => {
  const print = (target: GitSetupSnippetFormat) =>
    parse(formatGitClientConfiguration({ ...options, target, hasPrivateCa: false }))
  expect(print('github')).toEqual([{ run: 'terraform init', env: expect.any(Object) }])
  expect(Object.keys(print('gitlab'))).toEqual(['before_script'])
})

const URLS = {
  'https://github.com/acme/net.git': 'https://mirror.example/x/git/github.com/acme/net.git',
  'ssh://git@github.com/acme/net.git': 'https://mirror.example/x/git/github.com/acme/net.git',
  'git@github.com:acme/net.git': 'https://mirror.example/x/git/github.com/acme/net.git',
  'https://git.acme.example:8443/a/b': 'https://mirror.example/x/git/git.acme.example:8443/a/b',
  'https://gitlab.com/a/b': 'https://gitlab.com/a/b',
}

test.runIf(hasPrograms('git')).each(GIT_SETUP_SNIPPET_FORMATS)(
  'with the %s settings, git fetches every URL form from the mirror, but pushes to the original host',
  async (target) => {
    await using directory = await createTempDirectory()
    const file = join(directory.path, 'gitconfig')
    const text = formatGitClientConfiguration({ ...options, target, hasPrivateCa: true })
    await writeFile(file, target === 'gitconfig' ? text : '')
    const git = (...args: string[]): string =>
      execFileSync('git', args, {
        cwd: directory.path,
        encoding: 'utf8',
        env: {
          ...BASE_ENV,
          GIT_CONFIG_NOSYSTEM: '1',
          GIT_CONFIG_GLOBAL: file,
          ...variablesOf(target, text),
        },
      }).trim()
    for (const [url, rewritten] of Object.entries(URLS)) expect(git('ls-remote', '--get-url', url)).toBe(rewritten)
    git('init', '--quiet')
    for (const url of Object.keys(URLS)) {
      git('config', 'remote.origin.url', url)
      expect(git('remote', 'get-url', '--push', 'origin')).toBe(url)
    }
    const trusted = git('config', '--get-urlmatch', 'http.sslCAInfo', 'https://mirror.example/x/git/github.com/a/b')
    expect(trusted).toBe('/path/to/ca-bundle.pem')
  },
)
