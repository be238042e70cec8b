import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { listProblems, ProblemStatistics } from '../../../src/admin-api/problems.ts'
import { createConfigSectionsSchema } from '../../../src/config/schema.ts'
import { listSettingPaths } from '../../../src/config/schema-path.ts'
import { getRemedy, REMEDY_BY_ERROR_CODE } from '../../../src/server/ui/console/remedies.ts'
import { listVisibleCommands, loadCliWithAllCommands } from '../../docs/commands-page.ts'

const at = '2030-01-01T00:00:00.000Z'
const ONLINE = { isSealed: false, hasParent: false }
const WITHHELD =
  'it returned 404; origins.a.useHostCredentials is false, so the credentials in hosts fetch nothing private; set useHostCredentials: true at this origin'
const IMPORTED_BAN = {
  code: 'VERSION_NOT_FOUND',
  rule: 'versions',
  message: 'it is hidden by importedBans.versions: …',
}
const CODES = Object.keys(REMEDY_BY_ERROR_CODE)
const PROBLEMS = listProblems({
  reload: { at, error: 'a typo', needsRestart: ['listen'] },
  bucketError: { at, error: 'down' },
  failingDownloadHosts: ['down', WITHHELD].map((error) => ({ host: 'a.test', at, error })),
  inventoryError: 'EACCES',
  isFullOfPins: true,
  damagedPinSets: ['one'],
  failedPinSets: [{ name: 'two', job: 'JOB' }],
})

test('every command, option and setting that a remedy names exists', async () => {
  const rejections = [
    ...CODES.flatMap((code) => [
      { code, message: '' },
      { code, message: '', token: 'a subject' },
    ]),
    { code: 'UPSTREAM_STATUS', message: WITHHELD },
    IMPORTED_BAN,
  ]
  const situations = [ONLINE, { ...ONLINE, isSealed: true }, { ...ONLINE, hasParent: true }]
  const remedies = situations.flatMap((situation) => rejections.map((each) => getRemedy(each, situation)))
  const text = [...remedies, ...PROBLEMS.map(({ remedy }) => remedy)].join('\n')
  const names = new Set(Array.from(text.matchAll(/[“"](.+?)[”"]/g), ([, name = '']) => name))
  const commands = listVisibleCommands(await loadCliWithAllCommands())
  const settings = listSettingPaths(createConfigSectionsSchema('/')).map((path) => `.${path.join('.')}`)
  const exists = (name: string): boolean => {
    const [program, ...words] = name.split(' ')
    if (program !== 'terramirror') return settings.some((path) => path.endsWith(`.${name.replace(/:.*/, '')}`))
    const path = words.filter((word) => /^[a-z]/.test(word)).join(' ')
    const command = commands.find(
      (each) => `${each.parent?.name()} ${each.name()}`.replace('terramirror ', '') === path,
    )
    const options = words.filter((word) => word.startsWith('--'))
    return command !== undefined && options.every((option) => command.options.some(({ long }) => long === option))
  }
  expect(names.size).toBeGreaterThan(30)
  expect([...names].filter((name) => !exists(name))).toEqual([])
})

test('no remedy tells a sealed mirror to refresh an item from its origin', () => {
  const codes = CODES.filter((code) => !code.startsWith('BUCKET_'))
  const remedies = codes.map((code) => getRemedy({ code, message: '' }, { ...ONLINE, isSealed: true }))
  expect(remedies.filter((remedy) => remedy.includes('refresh'))).toEqual([])
})

test.each([
  ['an imported ban', IMPORTED_BAN, ONLINE, /mirror that exported it.*ignoreBansFrom/],
  ['a 404 at a sidecar', { code: 'VERSION_NOT_FOUND', message: '' }, { ...ONLINE, hasParent: true }, /at its parent/],
  [
    'a ban at a sidecar',
    { ...IMPORTED_BAN, message: 'it is hidden by policy.versions: no' },
    { ...ONLINE, hasParent: true },
    /^Use something/,
  ],
  ['withheld credentials', { code: 'UPSTREAM_STATUS', message: WITHHELD }, ONLINE, /useHostCredentials: true/],
  ['a code of a newer replica', { code: 'NEW_CODE', message: '' }, ONLINE, /Look up the code/],
])('the remedy for %s points to where it can be fixed', (_, rejection, situation, expected) => {
  expect(getRemedy(rejection, situation)).toMatch(expected)
})

test('every failure in the statistics is a problem, and every runbook exists', () => {
  expect(new Set(PROBLEMS.map(({ source }) => source))).toEqual(new Set(Object.keys(ProblemStatistics.shape)))
  expect(listProblems({ reload: { at, error: null, needsRestart: [] } })).toEqual([])
  const page = readFileSync(new URL('../../../docs/monitoring.md', import.meta.url), 'utf8')
  const anchors = Array.from(page.matchAll(/^### (\w+)$/gm), ([, heading = '']) => heading.toLowerCase())
  expect(anchors).toEqual(expect.arrayContaining(PROBLEMS.flatMap(({ runbook }) => runbook ?? [])))
})

test('a download host that was denied its credentials is not blamed for an outage', () => {
  const remedies = PROBLEMS.filter(({ source }) => source === 'failingDownloadHosts').map(({ remedy }) => remedy)
  expect(remedies).toEqual([expect.stringContaining('status page'), expect.not.stringContaining('status page')])
})
