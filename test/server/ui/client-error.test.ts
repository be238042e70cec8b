import fc from 'fast-check'
import { expect, test } from 'vitest'
import { PROJECT_ROOT_URL } from '../../../src/base/runtime/project-root.ts'
import { InstalledManual } from '../../../src/server/http/routes/manual.ts'
import { describeHiddenVersions, parseHiddenVersions } from '../../../src/server/mirror/visibility/hidden-versions.ts'
import type { PolicyViolation } from '../../../src/server/policy/policy.ts'
import { formatClientError, parseClientErrors } from '../../../src/server/ui/console/client-error.ts'
import { readKnownErrors } from '../../../src/server/ui/console/known-errors.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import PRINTED from './client-errors.json' with { type: 'json' }

const HOST = 'registry.example.test'
const [NET, DNS] = [`${HOST}/acme/net`, `${HOST}/acme/dns`]
const knownErrors = await readKnownErrors(await InstalledManual.open(PROJECT_ROOT_URL))
const addresses = [NET, DNS, `${NET}/aws`, `${HOST}/acme/tampered`, 'git::https://other.example.test/git/acme/dns']
const parse = (text: string) => parseClientErrors(text, { addresses, hosts: [HOST], knownErrors })
const noMatch = (address: string, constraint: string) =>
  `Error: Failed to resolve provider packages Could not resolve provider ${address}: no available releases match the given constraints ${constraint} To see which modules`

test('every message and code on the troubleshooting page leads to a row that quotes it', () => {
  expect(knownErrors.length).toBeGreaterThan(100)
  // Its code has a row of its own.
  const messages = knownErrors.filter(({ quotation }) => !/\([A-Z_]+:|^UNEXPECTED$/.test(quotation))
  for (const { quotation } of messages)
    expect(parse(`Error: ${quotation.replaceAll('…', 'x')}`)[0]?.known[0]?.quotation).toBe(quotation)
})

test('a constraint is read wherever its lines wrap, and whatever a CI system puts before them', () => {
  const prefixes = [
    '│ ',
    '2026-11-26T09:41:07.1234567Z │ ',
    '09:41:07.123 STDERR [live/prod/net] terraform: │ ',
    'plan (prod, eu-west-1)\tRun terraform init\t2026-11-26T09:41:07.1234567Z │ ',
    '',
  ]
  const constraints = ['1.1.0', '~> 5.0', '>= 1.2.0, != 1.4.0-rc1, < 2.0.0']
  const widths = fc.integer({ min: 10, max: 80 })
  const isRead = (prefix: string, constraint: string, width: number) => {
    const wrapped = noMatch(NET, constraint).replaceAll(new RegExp(`(.{${width},}?) `, 'g'), `$1 ${prefix}`)
    expect(parse(wrapped)).toMatchObject([{ addresses: [NET], constraint, known: [{ name: 'version-not-found' }] }])
  }
  fc.assert(fc.property(fc.constantFrom(...prefixes), fc.constantFrom(...constraints), widths, isRead), { seed: 1 })
})

test('each error of an output keeps its own item and constraint, and a repeated error counts once', () => {
  const output = [`- Installed ${NET} v9.0.0`, noMatch(NET, '1.0.0'), noMatch(DNS, '~> 2.0'), noMatch(NET, '1.0.0')]
  expect(parse(output.join('\n'))).toMatchObject([
    { addresses: [NET], constraint: '1.0.0' },
    { addresses: [DNS], constraint: '~> 2.0' },
  ])
})

test('an error keeps its own item if that is unknown, whatever follows it without a box', () => {
  const unknown = `${HOST}/acme/unknown`
  const log = `${noMatch(unknown, '1.1.0')} Initializing the backend... - Installed ${NET} v1.0.0 Warning: Incomplete lock file information for providers`
  expect(parse(log)).toMatchObject([{ addresses: [unknown], constraint: '1.1.0' }])
})

test('the text that replaces a paste in the URL means the same', () => {
  const outputs = [...Object.values(PRINTED), noMatch(NET, '>= 1.0.0, < 2.0.0'), noMatch(NET, '')]
  for (const errors of outputs.map(parse)) expect(parse(errors.map(formatClientError).join(' '))).toEqual(errors)
})

test('the recorded text of a version list gives back every rule that hid each version', () => {
  const rules = fc.subarray(['policy.versions', 'policy.minimumAge', 'policies.a-team.versions'])
  const toViolation = (key: string) =>
    ({ policy: key.replace(/\.\w+$/, ''), rule: key.split('.').at(-1), enforced: true }) as PolicyViolation
  const isKept = (all: string[][]) => {
    const versions = all.map((_, index) => parseVersionOrThrow(index % 3 === 0 ? `1.${index}.0-rc1` : `1.${index}.0`))
    const text = describeHiddenVersions(
      new Map(versions.map((each, index) => [each, all[index]?.map(toViolation) ?? []])),
    )
    expect(versions.map(parseHiddenVersions(text ?? '')).map((found) => found.sort())).toEqual(
      all.map((each) => each.toSorted()),
    )
  }
  fc.assert(fc.property(fc.array(rules, { maxLength: 20 }), isKept), { seed: 1 })
})
