import { expect, test } from 'vitest'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { describeWithTestVectors, readJsonTestVector, readTestVector } from '../protocol/vectors.ts'
import { toCanonicalVersion } from './client-rules.ts'
import type { FakeSiteResponse } from './metadata-origin.ts'
import { createRecordedSite, readCassette } from './recorded-site.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'

const DIRECTORY = 'responses/'
const TERRAFORM = 'registry.terraform.io'
const OPENTOFU = 'registry.opentofu.org'
const OTHERS = ['gitlab.example.com', 'other.example', 'api.github.com']

/**
 * Replays every recorded module response in `vectors/responses`. The archives that they point to are created here. The
 * repositories do not exist, so the tests check only which URL the mirror tried.
 */

/** The exchanges of `recorded-exchanges.json`, in order. `other.example` stands in where no host was recorded. */
const EXCHANGES: readonly Exchange[] = [
  {
    at: `${TERRAFORM}/hashicorp/consul/aws/0.7.4`,
    archive: 'api.github.com/repos/hashicorp/terraform-aws-consul/tarball/v0.7.4',
  },
  {
    at: `${TERRAFORM}/clouddrove/ec2/aws/0.12.5`,
    archive: 'api.github.com/repos/clouddrove/terraform-aws-ec2/tarball/0.12.5',
  },
  {
    at: 'other.example/mt5225/sg/aws/0.2.1',
    archive: 'github.com/mt5225/tf-my-sg/raw/master/terraform-aws-sg_v0.2.1.tgz',
  },
  { at: `${TERRAFORM}/kube-hetzner/kube-hetzner/hcloud/2.19.2`, git: 'kube-hetzner/terraform-hcloud-kube-hetzner' },
  { at: `${TERRAFORM}/kube-hetzner/kube-hetzner/hcloud/3.1.0`, git: 'kube-hetzner/terraform-hcloud-kube-hetzner' },
  { at: `${TERRAFORM}/sourcegraph/executors/aws/1.0.0`, git: 'sourcegraph/terraform-aws-executors' },
  { at: `${OPENTOFU}/hashicorp/consul/aws/0.0.1`, git: 'hashicorp/terraform-aws-consul' },
  { at: `${OPENTOFU}/foo/bar/baz/0.0.1`, git: 'foo/terraform-baz-bar' },
  {
    at: 'gitlab.example.com/group/hello-world/local/1.0.0',
    archive: 'gitlab.example.com/api/v4/packages/terraform/modules/v1/group/hello-world/local/1.0.0/file?token=',
  },
  { at: 'other.example/test/mymodule/gcp/1.2.3', archive: 'other.example/test/mymodule/gcp/1.2.3/archive.tgz' },
  { at: `${TERRAFORM}/does/not/exist/1.0.0` },
  // This entry is a remark from two projects, not a response.
  { at: undefined },
]

interface Exchange {
  /** `HOST/NAMESPACE/NAME/SYSTEM/VERSION`, as requested from the mirror. */
  readonly at: string | undefined
  /** Without `https://`: an archive must be fetched from here. */
  readonly archive?: string
  /** The repository on github.com that the mirror must try to fetch. */
  readonly git?: string
}

interface Recorded {
  readonly request: string
  readonly status?: number
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
}

describeWithTestVectors('recorded module registry responses', () => {
  test('each recorded module download response leads to the expected archive, repository or 404', async (context) => {
    if (findGitHttpBackend() === undefined) return context.skip()
    const recorded = readJsonTestVector(`${DIRECTORY}recorded-exchanges.json`) as Recorded[]
    expect(recorded).toHaveLength(EXCHANGES.length)
    await using source = await TempSourceDirectory.create({ 'top/main.tf': '# top\n' })
    const archive: FakeSiteResponse = {
      body: source.run('tar', '-cz', 'top'),
      headers: { 'content-type': 'application/octet-stream' },
    }
    const responses = buildExchangeResponses(recorded, archive)
    await using registry = await startMirrorForFakeSite(createRecordedSite(responses), {
      hosts: [TERRAFORM, OPENTOFU, ...OTHERS],
    })
    for (const { at, archive: expected, git } of EXCHANGES) {
      if (at === undefined) continue
      const response = await registry.mirror.request(`/v1/modules/${at}/download`)
      if (expected !== undefined) {
        expect(response.status, `${at}: ${response.body}`).toBe(204)
        expect(registry.requestCounts.get(`https://${expected}`), at).toBe(1)
      } else if (git !== undefined) {
        expect([response.status, response.json().upstream_url], at).toEqual([502, `https://github.com/${git}`])
        expect(response.json().code).toBe('UPSTREAM_STATUS')
      } else {
        expect([response.status, response.json().code], at).toEqual([404, 'MODULE_NOT_FOUND'])
      }
    }
  })

  test('both recorded version lists of hashicorp/consul/aws are served completely', async () => {
    for (const list of [
      readTestVector(`${DIRECTORY}${TERRAFORM}/module_consul_aws_versions.json`),
      String(
        readCassette('fetches_module_versions.yml')[`https://${TERRAFORM}/v1/modules/hashicorp/consul/aws/versions`]
          ?.body,
      ),
    ]) {
      await using registry = await startMirrorForFakeSite(site('hashicorp/consul/aws/versions', { body: list }), {
        hosts: [TERRAFORM],
      })
      const response = await registry.mirror.request(`/v1/modules/${TERRAFORM}/hashicorp/consul/aws/versions`)
      const [{ versions }] = JSON.parse(list).modules
      const expected = versions.map(({ version }: { version: string }) => toCanonicalVersion(version))
      const found = response.json().modules[0].versions.map(({ version }: { version: string }) => version)
      expect([response.status, found.toSorted()]).toEqual([200, [...new Set(expected)].sort()])
      expect(found.length).toBeGreaterThan(10)
    }
  })

  test('module details in place of a version list give 502 UPSTREAM_INVALID', async () => {
    const body = readTestVector(`${DIRECTORY}${TERRAFORM}/module_consul_aws_0.3.8.json.gz`)
    await using registry = await startMirrorForFakeSite(site('hashicorp/consul/aws/versions', { body }), {
      hosts: [TERRAFORM],
    })
    const response = await registry.mirror.request(`/v1/modules/${TERRAFORM}/hashicorp/consul/aws/versions`)
    expect([response.status, response.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
  })

  test('a recorded git:// location is rejected, and a recorded missing module gives 404', async () => {
    const responses = {
      ...readCassette('fetches_the_source_for_a_module_dependency.yml'),
      ...readCassette('raises_DependencyNotFound_when_the_module_does_not_exist.yml'),
      [`https://${TERRAFORM}/v1/modules/hashicorp/consul/aws/versions`]:
        '{"modules":[{"versions":[{"version":"0.9.3"}]}]}',
    }
    await using registry = await startMirrorForFakeSite(createRecordedSite(responses), { hosts: [TERRAFORM] })
    const rejected = await registry.mirror.request(`/v1/modules/${TERRAFORM}/hashicorp/consul/aws/0.9.3/download`)
    expect([rejected.status, rejected.json().code]).toEqual([502, 'MODULE_SOURCE_REFUSED'])
    expect(rejected.json().error).toContain('(git)')
    const absent = await registry.mirror.request(`/v1/modules/${TERRAFORM}/does/not/exist/versions`)
    expect([absent.status, absent.json().code]).toEqual([404, 'MODULE_NOT_FOUND'])
  })
})

const SERVICES: Readonly<Record<string, string>> = {
  'gitlab.example.com': '/api/v4/packages/terraform/modules/v1/',
  'other.example': '/',
}

/** The recorded download responses by URL, with the discovery documents, version lists and archives that they need. */
function buildExchangeResponses(
  recorded: readonly Recorded[],
  archive: FakeSiteResponse,
): Record<string, FakeSiteResponse | string> {
  const responses: Record<string, FakeSiteResponse | string> = {}
  for (const [index, exchange] of EXCHANGES.entries()) {
    if (exchange.at === undefined) continue
    const { status, headers = {}, body = '' } = recorded[index] ?? {}
    const [host = '', namespace, name, system, version] = exchange.at.split('/')
    const base = `https://${host}${SERVICES[host] ?? '/v1/modules/'}${namespace}/${name}/${system}`
    responses[`https://${host}/.well-known/terraform.json`] = `{"modules.v1":"${SERVICES[host] ?? '/v1/modules/'}"}`
    if (status === 404) continue
    const earlier = JSON.parse(String(responses[`${base}/versions`] ?? '{"modules":[{"versions":[]}]}'))
    earlier.modules[0].versions.push({ version })
    responses[`${base}/versions`] = JSON.stringify(earlier)
    responses[`${base}/${version}/download`] = { status: status ?? 204, headers, body }
    if (exchange.archive !== undefined) responses[`https://${exchange.archive}`] = archive
  }
  return responses
}

function site(path: string, reply: FakeSiteResponse) {
  return createRecordedSite({
    [`https://${TERRAFORM}/.well-known/terraform.json`]: '{"modules.v1":"/v1/modules/"}',
    [`https://${TERRAFORM}/v1/modules/${path}`]: reply,
  })
}
