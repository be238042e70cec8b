import { requireProviders } from '../../client/laptop.ts'
import { itemOf } from '../../fixtures/git-stage.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { moduleCalls } from '../../fixtures/module-client.ts'

export const WIDGET = `${HOST}/acme/widget`
export const NET = `${HOST}/acme/net/aws`
export const REPOSITORY = itemOf('net')

export const PROVIDER = requireProviders({ widget: '1.0.0' })
export const MODULE = moduleCalls({ registry: { source: NET, version: '1.0.0' } })
export const GIT_MODULE = moduleCalls({ git: { source: `${REPOSITORY}.git?ref=v1.0.0` } })

/** A root module with every kind of source, and what editors and other tools leave beside it. */
export const INFRASTRUCTURE = {
  'main.tf': PROVIDER + MODULE + GIT_MODULE,
  'variables.tf': 'variable "region" {\r\n  default = "a"\r\n}\r\n',
  'main.tf.orig': '<<<<<<< HEAD\n',
  '.#main.tf': 'an editor has it open',
  '.DS_Store': '',
  '.tool-versions': 'nodejs 24.0.0\n',
  'prod.tfvars': 'region = "b"\n',
  'node_modules/tool/main.tf': 'not HCL',
}
