import { expect } from 'vitest'
import { WarmStartedResponse } from '../../../../src/admin-api/warm.ts'
import { LOCK_FILE } from '../../../client/laptop.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import { tempDirectoryWithFiles } from '../../../server/in-house/in-house-fixture.ts'
import { collectFiles, type Root, type Scenario } from './scenario.ts'

export const PIN_SET = 'infra'

/** What `curl` sends unless it is told otherwise. */
const CURL_HEADERS = { 'content-type': 'application/x-www-form-urlencoded' }

export interface WarmReport {
  readonly succeeded: boolean
  readonly warnings: readonly string[]
}

/** Sends a strict warm in the scenario's form. */
export async function warm(mirror: TestMirror, scenario: Scenario): Promise<WarmReport> {
  const send = scenario.form === 'command' ? runWarmCommand : postWarm
  const { succeeded, json } = await send(mirror, scenario)
  console.log(json)
  const { warnings = [], coverage } = WarmStartedResponse.parse(JSON.parse(json))
  const coverageWarnings = (coverage?.warnings ?? []).map((warning) => Object.values(warning).join(' '))
  return { succeeded, warnings: [...warnings, ...coverageWarnings] }
}

async function runWarmCommand(mirror: TestMirror, { roots, client, isPinned }: Scenario) {
  const checkout = await tempDirectoryWithFiles(collectFiles(roots))
  const flags = [`--for=${client}`, `--platform=${CURRENT_PLATFORM}`, ...(isPinned ? ['--pin', PIN_SET] : [])]
  const { code, stdout, stderr } = await runAdminCommand(mirror, 'warm', checkout, '--json', ...flags)
  expect(stdout, stderr).not.toBe('')
  return { succeeded: code === 0, json: stdout }
}

async function postWarm(mirror: TestMirror, scenario: Scenario) {
  const { client, isPinned } = scenario
  const path = `/warm?wait=true&client=${client}&platform=${CURRENT_PLATFORM}${isPinned ? `&pin=${PIN_SET}` : ''}`
  const { status, text } = await requestAdmin(mirror, path, { method: 'POST', ...createRequest(scenario) })
  expect([201, 422], text).toContain(status)
  return { succeeded: status === 201, json: text }
}

function createRequest({ form, roots }: Scenario) {
  const configuration = collectFiles(roots)
  if (form === 'configuration') return { body: { configuration } }
  if (form === 'configurationRoots')
    return { body: { configuration, configurationRoots: roots.map(({ path }) => path) } }
  if (form === 'names') return { body: listNames(roots), headers: CURL_HEADERS }
  const lockFiles = Object.entries(configuration).filter(([path]) => path.endsWith(LOCK_FILE))
  return { body: lockFiles.map(([, text]) => text).join(''), headers: CURL_HEADERS }
}

function listNames(roots: readonly Root[]) {
  const providers = roots.flatMap((root) => Object.entries(root.providers))
  const calls = roots.flatMap((root) => Object.values(root.calls))
  return {
    providers: providers.map(([name, version]) => `${REGISTRY_HOST}/acme/${name}@${version}`),
    modules: calls.map(({ source, version }) => (version === undefined ? source : `${source}@${version}`)),
  }
}
