import { formatRequiredProviders } from '../../client/laptop.ts'
import { getGitItemName } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'

export const WIDGET_PROVIDER_ADDRESS = `${REGISTRY_HOST}/acme/widget`
export const NET_MODULE_ADDRESS = `${REGISTRY_HOST}/acme/net/aws`
/** It requires the provider, and calls the module above. */
export const APP_MODULE_ADDRESS = `${REGISTRY_HOST}/acme/app/aws`
/** Its files are in a repository that requires `GIT_HOST_TOKEN`. */
export const PRIVATE_MODULE_ADDRESS = `${REGISTRY_HOST}/acme/private/aws`
export const GIT_HOST_TOKEN = 'company-token'
export const NET_REPOSITORY_ADDRESS = getGitItemName('net')

export const REQUIRED_PROVIDER_HCL = formatRequiredProviders({ widget: '1.0.0' })
export const REGISTRY_MODULE_HCL = formatModuleCalls({ registry: { source: NET_MODULE_ADDRESS, version: '1.0.0' } })
export const GIT_MODULE_HCL = formatModuleCalls({ git: { source: `${NET_REPOSITORY_ADDRESS}.git?ref=v1.0.0` } })

/** A root module with every kind of source, and what editors and other tools leave beside it. */
export const ROOT_MODULE_FILES = {
  'main.tf': REQUIRED_PROVIDER_HCL + REGISTRY_MODULE_HCL + GIT_MODULE_HCL,
  'variables.tf': 'variable "region" {\r\n  default = "a"\r\n}\r\n',
  'main.tf.orig': '<<<<<<< HEAD\n',
  '.#main.tf': 'an editor has it open',
  '.DS_Store': '',
  '.tool-versions': 'nodejs 24.0.0\n',
  'prod.tfvars': 'region = "b"\n',
  'node_modules/tool/main.tf': 'not HCL',
}
