import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'
import { expect, test } from 'vitest'
import { silentLog } from '../../src/base/log.ts'
import { loadConfig } from '../../src/config/load.ts'
import { diagnoseGitVersionAndConfig } from '../../src/doctor/git-client.ts'
import { hasPrograms } from '../prerequisites.ts'
import { BASE_ENV } from '../programs.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

const HTTPS_RULE = '[url "https://localhost:8443/git/git.acme.example/"]\n\tinsteadOf = https://git.acme.example/\n'
const RULE = `${HTTPS_RULE}\tinsteadOf = ssh://git@git.acme.example/\n\tinsteadOf = git@git.acme.example:\n`
const TRUST = '[http "https://localhost:8443/"]\n\tsslCAInfo = ~/data/trust/ca.pem\n'
const OTHER = '[url "https://planted@git.acme.example/platform/"]\n\tinsteadOf = https://git.acme.example/platform/\n'
const LFS = '[filter "lfs"]\n\tprocess = git-lfs filter-process'

test.runIf(hasPrograms('git')).for<[string, string, string, RegExp, string?]>([
  ['uses the mirror', RULE + TRUST, 'ok', /uses the mirror$/],
  [
    'bypasses the mirror over ssh',
    HTTPS_RULE + TRUST,
    'warning',
    /bypasses .* begin with ssh:\/\/git@git.acme.example\/ or git@/,
  ],
  ['does not trust the mirror', RULE, 'problem', /does not trust its certificate/],
  [
    'uses the mirror with the required token',
    RULE.replace('//localhost', '//ci:planted@localhost') + TRUST,
    'ok',
    /uses the mirror$/,
  ],
  ['lacks the required token', RULE + TRUST, 'warning', /has no header, password or credential helper/],
  [
    'sends the required token',
    `${RULE}${TRUST}\textraHeader = Authorization: Bearer planted`,
    'ok',
    /uses the mirror$/,
  ],
  ['has a helper for the required token', `${RULE}${TRUST}[credential]\n\thelper = store`, 'ok', /uses the mirror$/],
  ['would download files from LFS', RULE + TRUST + LFS, 'warning', /git-lfs is active/],
  ['skips files in LFS', `${RULE}${TRUST}${LFS} --skip`, 'ok', /uses the mirror$/],
  ['names a missing CA file', RULE + TRUST.replace('ca.pem', 'gone'), 'problem', /sslCAInfo names .*gone.*ENOENT/],
  [
    'has its CA file overridden by GIT_SSL_CAINFO',
    RULE + TRUST,
    'problem',
    /GIT_SSL_CAINFO names .*other.pem, which lacks/,
    'other.pem',
  ],
  ['trusts the mirror through GIT_SSL_CAINFO', RULE, 'ok', /uses the mirror$/, 'data/trust/ca.pem'],
  ['has no rule for the host', '', 'skipped', /contacts the host directly/],
  [
    'has a longer insteadOf rule that bypasses the mirror',
    RULE + TRUST + OTHER,
    'problem',
    /another insteadOf rule redirects git .* to git\.acme\.example/,
  ],
])('doctor detects that git on this machine %s', async ([name, gitConfig, verdict, message, override]) => {
  await using directory = await createTempDirectory()
  const file = join(directory.path, 'gitconfig')
  await writeFile(file, gitConfig)
  const [own = '', other = ''] = rootCertificates
  await mkdir(join(directory.path, 'data/trust'), { recursive: true })
  await writeFile(join(directory.path, 'data/trust/ca.pem'), own)
  await writeFile(join(directory.path, 'other.pem'), other)
  const set = ['git={git.acme.example: {include: ["**"]}}']
  if (name.includes('required token')) set.push(`auth={tokens: {ci: {sha256: ${'ab'.repeat(32)}}}}`)
  const context = {
    config: await loadConfig({ set, cwd: directory.path, env: {} }),
    env: {
      ...BASE_ENV,
      GIT_CONFIG_GLOBAL: file,
      GIT_CONFIG_NOSYSTEM: '1',
      HOME: directory.path,
      GIT_SSL_CAINFO: override && join(directory.path, override),
    },
    baseUrl: undefined,

    isOffline: true,
    isRunning: false,
    otherUser: undefined,
    providers: [],
    now: () => new Date(),
    log: silentLog(),
  }
  const findings = await diagnoseGitVersionAndConfig(context, AbortSignal.timeout(30_000))
  expect(findings.at(-1)).toMatchObject({ verdict, text: expect.stringMatching(message) })
  expect(JSON.stringify(findings)).not.toContain('planted')
})
