import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../fixtures/origin/git-host.ts'
import { PUBLIC_HOSTS, PublicSites } from '../fixtures/public-sites.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import { createDoctorFixture, type DoctorReport } from './doctor-fixture.ts'

const { terraform, tofu, releases, github, assets } = PUBLIC_HOSTS
const BLOCK_PAGE = { body: '<!DOCTYPE html><title>Blocked</title>', contentType: 'text/html' }

let sites: PublicSites

async function runDoctor(settings = {}): Promise<DoctorReport> {
  await using fixture = await createDoctorFixture(sites.origin, sites.mirrorOptions(settings).config)
  return await fixture.runDoctor({ providers: [] })
}

const listComplaints = (report: DoctorReport) => report.warningsAndProblems.filter((line) => /^\w+ origin/.test(line))
const warning = (check: string, text: string) => expect.stringMatching(`^warning origin ${check}: .*${text}`)

describe.runIf(findGitHttpBackend())('doctor at the public registries', () => {
  beforeAll(async () => {
    sites = await PublicSites.start()
    await sites.publishProvider('hashicorp/null', '3.2.3')
    await sites.publishModule('hashicorp/subnets/cidr', '1.0.0', { 'main.tf': '' })
  })
  afterAll(() => sites[Symbol.asyncDispose]())
  beforeEach(() => {
    sites.origin.reset()
    sites.blockedHosts.length = 0
  })

  test('reads an archive and lists a repository for each, without cloning it', async () => {
    const report = await runDoctor()
    expect(listComplaints(report)).toEqual([])
    expect(report.lines.filter((line) => /^ok origin \S+ (archive|module):/.test(line))).toHaveLength(4)
    expect([sites.origin.count('archive'), sites.origin.count('git'), sites.origin.gitFetches]).toEqual([2, 2, 0])
  })

  test.each(Object.values(PUBLIC_HOSTS))('reports a problem that names %s if the proxy blocks it', async (host) => {
    sites.blockedHosts.push(host)
    const problems = (await runDoctor()).all.filter(({ verdict }) => verdict === 'problem')
    expect(problems.map(({ text }) => text)).toEqual([expect.stringContaining(host)])
  })

  test.each([
    ['403', { status: 403 }],
    ['404', { status: 404 }],
    ['a block page', BLOCK_PAGE],
    ['a closed connection', { drop: true }],
  ] as const)('only warns, and names the host, if zips and git get %s', async (_, behavior) => {
    sites.origin.fault({ kind: ['archive', 'git'] }, behavior)
    const complaints = listComplaints(await runDoctor())
    expect(complaints).toEqual([
      warning(`${terraform}: archive`, releases),
      warning(`${terraform}: module`, github),
      warning(`${tofu}: archive`, assets),
      warning(`${tofu}: module`, github),
    ])
    expect(complaints.join()).not.toMatch(/token|useHostCredentials/)
  })

  test.each([
    ['an untrusted certificate', 'filter.example.test', {}],
    ['a page', 'get.opentofu.org', { ...BLOCK_PAGE, status: 200 }],
    ['404', 'get.opentofu.org', { status: 404 }],
    ['403', 'get.opentofu.org', { status: 403 }],
    ['503', 'get.opentofu.org', { status: 503 }],
  ])('names a host that a web filter redirects to %s', async (_, filter, behavior) => {
    sites.origin.fault({ host: assets }, { redirect: `https://${filter}/blocked` })
    sites.origin.fault({ host: filter }, behavior)
    expect(listComplaints(await runDoctor())).toEqual([expect.stringContaining(`${assets} redirected to ${filter}`)])
  })

  test('only warns, and names the host, if zips and git hang', async () => {
    sites.origin.fault({ kind: ['archive', 'git'] }, { hang: true })
    expect(listComplaints(await runDoctor({ origins: { [terraform]: {} } }))).toEqual([
      warning(`${terraform}: archive`, releases),
      warning(`${terraform}: module`, github),
    ])
  })

  test('notices a blocked host although a provider from another host is cached', async () => {
    await sites.publishProvider('acme/widget', '1.0.0')
    await using mirror = await startMirror(sites.mirrorOptions())
    expect((await mirror.archive(`${terraform}/acme/widget`, '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
    sites.blockedHosts.push(releases)
    const report = await runDoctor({ dataDir: mirror.dataDir })
    expect(listComplaints(report)).toEqual([warning(`${terraform}: archive`, releases)])
  })
})
