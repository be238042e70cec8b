import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { HASH_CASE_CHECKS } from './hash-cases.ts'
import { METADATA_CASE_CHECKS } from './metadata-cases.ts'
import { strictVersionJsonSchema } from './network-mirror-schemas.ts'
import { type RecordedClientBehavior, readRecordedClientBehavior } from './recorded-cases.ts'
import { HTTP_STATUS_CASE_CHECKS } from './status-cases.ts'
import { URL_CASE_CHECKS } from './url-cases.ts'
import { startValidatingMirrorSetup, type ValidatingMirrorSetup } from './validating-setup.ts'

/**
 * Each recorded case shows how the real client reacts to a mirror's response. These tests reproduce it at the origin of
 * a running mirror, and check that the mirror either responds in that form or avoids it.
 */

const hashRows = [...HASH_CASE_CHECKS, ...URL_CASE_CHECKS]
const protocolRows = [...HTTP_STATUS_CASE_CHECKS, ...METADATA_CASE_CHECKS]

describe('the recorded behavior of Terraform 1.11.4', () => {
  let recorded: RecordedClientBehavior
  let setup: ValidatingMirrorSetup

  beforeAll(async () => {
    recorded = readRecordedClientBehavior()
    setup = await startValidatingMirrorSetup()
  })
  afterAll(() => setup[Symbol.asyncDispose]())

  test('each of the 56 recorded cases has exactly one check', () => {
    const cases = [...recorded.hashCases, ...recorded.protocolCases].map((each) => each.case)
    expect(cases).toHaveLength(56)
    const rows = [...hashRows, ...protocolRows].map(({ name }) => name)
    expect(rows.toSorted()).toEqual(cases.toSorted())
  })

  test('the checks agree with the recording on whether the client installs or fails', () => {
    const outcomes = (pairs: [string, boolean][]) => pairs.toSorted(([a], [b]) => (a < b ? -1 : 1))
    const cases = [...recorded.hashCases, ...recorded.protocolCases]
    expect(outcomes([...hashRows, ...protocolRows].map(({ name, client }) => [name, client === 'installs']))).toEqual(
      outcomes(cases.map((each) => [each.case, each.rc === 0])),
    )
  })

  test('the schema accepts only the recorded hash lists that every client verifies correctly', () => {
    const accepted = recorded.hashCases.filter(({ mirror_hashes: hashes }) => {
      return strictVersionJsonSchema.safeParse({ archives: { linux_amd64: { url: 'x.zip', hashes } } }).success
    })
    expect(accepted.map((each) => each.case)).toEqual(['zh', 'withdir_zh', 'withdir_lockfiles_zh'])
  })

  test.each(hashRows)('$name ($stance): $guarantee', async ({ name, check }) => {
    await check(setup, find(recorded.hashCases, name))
  })

  test.each(protocolRows)('$name ($stance): $guarantee', async ({ name, check }) => {
    await check(setup, find(recorded.protocolCases, name))
  })
})

function find<Case extends { readonly case: string }>(cases: readonly Case[], name: string): Case {
  const found = cases.find((each) => each.case === name)
  if (found === undefined) throw new Error(`the recording has no case ${name}`)
  return found
}
