/**
 * Acme, the made-up company of `npm run demo -- --serve`. Well-known names make its mirror easy to recognize, but all
 * files, dates and signing keys are invented. Only invented publishers misbehave.
 */

export const REGISTRY_HOST = 'registry.terraform.io'
export const IN_HOUSE_HOST = 'tf.acme.example'
export const GIT_HOST = 'git.acme.example'
export const VENDOR_HOST = 'tf.lumenfold.example'

/** The size of an archive in MB, and the age of each version in days. */
export const COMPANY_PROVIDERS: Readonly<
  Record<string, { megabytes: number; ages: Readonly<Record<string, number>> }>
> = {
  'hashicorp/aws': { megabytes: 104, ages: { '5.100.0': 160, '6.20.0': 41, '6.21.0': 34, '6.22.0': 1 } },
  'hashicorp/azurerm': { megabytes: 58, ages: { '4.52.0': 48, '4.53.0': 2 } },
  'hashicorp/google': { megabytes: 34, ages: { '7.10.0': 45, '7.11.0': 16 } },
  'hashicorp/helm': { megabytes: 18.4, ages: { '3.1.0': 60 } },
  'hashicorp/kubernetes': { megabytes: 16.7, ages: { '2.37.1': 170, '2.38.0': 120 } },
  'hashicorp/random': { megabytes: 5.9, ages: { '3.7.2': 210, '3.8.1': 50 } },
  'hashicorp/time': { megabytes: 5.6, ages: { '0.13.1': 200 } },
  'hashicorp/tls': { megabytes: 6.3, ages: { '4.1.0': 205 } },
  'hashicorp/vault': { megabytes: 11.2, ages: { '5.3.0': 75, '5.4.0': 22 } },
  'cloudflare/cloudflare': { megabytes: 41, ages: { '5.12.0': 39 } },
  'datadog/datadog': { megabytes: 14.8, ages: { '3.78.0': 43, '3.79.0': 9 } },
  'integrations/github': { megabytes: 8.1, ages: { '6.7.5': 55 } },
  'brightwharf/dockyard': { megabytes: 9.4, ages: { '2.4.1': 90 } },
  [`${VENDOR_HOST}/lumenfold/edge`]: { megabytes: 12.5, ages: { '4.3.0': 66 } },
  [`${IN_HOUSE_HOST}/platform/cmdb`]: { megabytes: 7.2, ages: { '1.8.2': 37 } },
}

/** What each module creates. */
export const COMPANY_MODULES: Readonly<Record<string, string>> = {
  'terraform-aws-modules/vpc/aws': 'a VPC with public and private subnets',
  'terraform-aws-modules/eks/aws': 'an EKS cluster with managed node groups',
  'terraform-aws-modules/rds/aws': 'an RDS database with backups',
  'terraform-aws-modules/s3-bucket/aws': 'an encrypted S3 bucket',
  [`${IN_HOUSE_HOST}/platform/service/aws`]: 'a service with its load balancer, alerts and DNS records',
  [`${IN_HOUSE_HOST}/security/baseline/aws`]: 'the audit trail and the roles that every account needs',
}

/** A repository whose CI jobs use OIDC, or with `isLaptop` a person with a token. */
export interface CompanyCaller {
  readonly name: string
  readonly team: string
  readonly isLaptop?: true
  /** Versions by address. */
  readonly uses: Readonly<Record<string, string>>
}

export const COMPANY_CALLERS: readonly CompanyCaller[] = [
  {
    name: 'acme/payments',
    team: 'payments',
    uses: {
      'hashicorp/aws': '5.100.0',
      'hashicorp/random': '3.8.1',
      'brightwharf/dockyard': '2.4.1',
      [`${IN_HOUSE_HOST}/platform/cmdb`]: '1.8.2',
      'terraform-aws-modules/vpc/aws': '5.21.0',
    },
  },
  {
    name: 'acme/storefront',
    team: 'web',
    uses: {
      'cloudflare/cloudflare': '5.12.0',
      'datadog/datadog': '3.78.0',
      [`${VENDOR_HOST}/lumenfold/edge`]: '4.3.0',
      [`${IN_HOUSE_HOST}/platform/service/aws`]: '3.1.0',
    },
  },
  {
    name: 'acme/warehouse',
    team: 'data',
    uses: { 'hashicorp/google': '7.10.0', 'hashicorp/random': '3.7.2', 'hashicorp/time': '0.13.1' },
  },
  {
    name: 'acme/clusters',
    team: 'platform',
    uses: {
      'hashicorp/kubernetes': '2.38.0',
      'hashicorp/helm': '3.1.0',
      'hashicorp/tls': '4.1.0',
      'terraform-aws-modules/eks/aws': '21.8.0',
    },
  },
  { name: 'acme/identity', team: 'security', uses: { 'hashicorp/azurerm': '4.52.0', 'hashicorp/vault': '5.4.0' } },
  { name: 'acme/github-org', team: 'security', uses: { 'integrations/github': '6.7.5', 'hashicorp/vault': '5.3.0' } },
  {
    name: 'acme/landing-zone',
    team: 'platform',
    uses: {
      'hashicorp/aws': '6.21.0',
      [`${IN_HOUSE_HOST}/platform/cmdb`]: '1.8.2',
      'terraform-aws-modules/vpc/aws': '6.5.1',
      'terraform-aws-modules/s3-bucket/aws': '5.8.2',
      [`${IN_HOUSE_HOST}/security/baseline/aws`]: '2.0.4',
    },
  },
  {
    name: 'priya',
    team: 'platform',
    isLaptop: true,
    uses: { 'hashicorp/kubernetes': '2.38.0', 'hashicorp/helm': '3.1.0' },
  },
  {
    name: 'acme/ledger',
    team: 'payments',
    uses: {
      'datadog/datadog': '3.79.0',
      'hashicorp/kubernetes': '2.37.1',
      'terraform-aws-modules/rds/aws': '6.13.1',
      [`${IN_HOUSE_HOST}/platform/service/aws`]: '3.2.1',
    },
  },
  { name: 'acme/forecasts', team: 'data', uses: { 'hashicorp/google': '7.11.0', 'hashicorp/random': '3.8.1' } },
  { name: 'marcus', team: 'data', isLaptop: true, uses: { 'hashicorp/google': '7.11.0', 'hashicorp/random': '3.8.1' } },
]
