import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { extractReleaseNotes, readReleaseDockerfile } from '../../packaging/release.ts'
import { findPrograms } from '../clients.ts'
import { hasPrograms } from '../prerequisites.ts'

const changelog =
  '# Changelog\n\n## 1.2.0-rc.1\n\nEarly.\n\n## 1.2.0 (2027-01-04)\n\n### New\n\n- One.\n\n## 1.1.0\n\nOld.\n'

test("the notes of a release are its version's section of the changelog", () => {
  expect(extractReleaseNotes('v1.2.0', { version: '1.2.0', changelog })).toBe('### New\n\n- One.\n\n')
  expect(() => extractReleaseNotes('v1.3.0', { version: '1.3.0', changelog })).toThrow('no heading "## 1.3.0"')
})

test('no release is built for a tag that differs from the version in package.json', () => {
  expect(
    spawnSync(process.execPath, ['packaging/release.ts', 'v0.0.0'], { cwd: PROJECT_ROOT, encoding: 'utf8' }),
  ).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('the tag is v0.0.0, but package.json has the version'),
  })
})

test('a release builds the application natively, and only the last stage for each CPU type', () => {
  expect(readReleaseDockerfile().match(/^FROM \S+/gm)).toEqual([
    'FROM --platform=$BUILDPLATFORM',
    expect.stringMatching(/^FROM \$\{BASE\}$/),
  ])
})

test.runIf(hasPrograms('actionlint'))('actionlint accepts the GitHub workflows', () => {
  const [actionlint = ''] = findPrograms('actionlint')
  const files = globSync('.github/workflows/*.yml', { cwd: PROJECT_ROOT })
  expect(spawnSync(actionlint, files, { cwd: PROJECT_ROOT, encoding: 'utf8' })).toMatchObject({ status: 0, stdout: '' })
})

test('the workflows pin every action to a commit', () => {
  for (const file of globSync('.github/workflows/*.yml', { cwd: PROJECT_ROOT })) {
    for (const [action] of readFileSync(`${PROJECT_ROOT}${file}`, 'utf8').matchAll(/(?<=uses: )\w\S+/g))
      expect(action).toMatch(/@[0-9a-f]{40}$/)
  }
})
