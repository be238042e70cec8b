import { hash } from 'node:crypto'
import type { TestOrigin } from '../test/fixtures/origin/origin.ts'
import type { TestReleaseSite } from '../test/fixtures/release-site.ts'
import { createIdentityConfig } from '../test/server/access/issuer.ts'
import { type CompanyCaller, GIT_HOST, IN_HOUSE_HOST } from './company.ts'
import { daysAgo } from './company-releases.ts'

export const MINIMUM_AGE_DAYS = 3

interface CompanySetup {
  readonly origin: TestOrigin
  readonly site: TestReleaseSite
  readonly callers: readonly CompanyCaller[]
  readonly hasGit: boolean
}

/** The configuration of the company's mirror. */
export function buildCompanyConfig(
  { origin, site, callers, hasGit }: CompanySetup,
  getToken: (name: string) => string,
) {
  const token = (name: string, settings: object, validForDays?: number) => ({
    [name]: {
      sha256: hash('sha256', getToken(name)),
      ...(validForDays && { expires: daysAgo(-validForDays).toISOString().slice(0, 10) }),
      ...settings,
    },
  })
  const people = callers.filter(({ isLaptop }) => isLaptop)
  const teams = new Set(callers.map(({ team }) => team))
  const release = {
    name: 'release',
    policy: 'platform',
    claims: { repository: 'acme/release' },
    admin: { role: 'write' },
  }
  return {
    origins: { [IN_HOUSE_HOST]: { filesystem: './in-house' } },
    programs: site.programs,
    ...(hasGit && {
      git: { [GIT_HOST]: { include: ['git/platform/*'], address: origin.address } },
      hosts: { [GIT_HOST]: { caFile: './origin-ca.pem' } },
    }),
    archives: { maxSize: '5GB', recheckAfter: '60d' },
    upstream: { retries: 0 },
    verify: { every: 'off' },
    log: { level: 'silent' },
    auth: {
      anonymous: 'visitors',
      tokens: Object.assign(
        {},
        ...people.map(({ name, team }, index) => token(name, { policy: team }, 12 + 150 * index)),
        token('intern', { policy: 'web' }, -45),
        token('old-jenkins', { policy: 'platform', revoked: true }),
      ),
      identities: [
        release,
        ...[...teams].map((team) => ({ name: `ci-${team}`, policy: team, claims: { repository: 'acme/*', team } })),
      ].map((identity) => createIdentityConfig(origin, identity)),
    },
    ...POLICIES,
    admin: {
      listen: { port: 0 },
      tokens: {
        ...token('oncall', { role: 'write' }),
        ...token('auditor', { role: 'read' }, 90),
        ...token('prometheus', { role: 'metrics' }),
        ...token('cmdb-release', { role: 'publish', addresses: [`${IN_HOUSE_HOST}/platform/*`] }, 200),
      },
    },
  }
}

const REGISTRY_ITEMS = { providers: {}, modules: {} }
const EVERYTHING = { ...REGISTRY_ITEMS, git: {}, programs: {} }
const POLICIES = {
  policy: {
    versions: { '*/hashicorp/aws': '>= 5.0' },
    minimumAge: `${MINIMUM_AGE_DAYS}d`,
    minimumAgeFor: { [`${IN_HOUSE_HOST}/*/*`]: '0s', [`${IN_HOUSE_HOST}/*/*/*`]: '0s' },
  },
  policies: {
    visitors: EVERYTHING,
    platform: EVERYTHING,
    web: REGISTRY_ITEMS,
    payments: { ...REGISTRY_ITEMS, preReleases: false },
    data: { providers: { include: ['*/hashicorp/*'] } },
    security: { providers: { include: ['*/hashicorp/*', '*/integrations/github'] } },
  },
}
