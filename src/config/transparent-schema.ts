import { z } from 'zod'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { PROGRAM_SITE_HOSTS } from '../terraform/protocol/programs.ts'
import { hostSchema, listenHostSchema } from './address-schemas.ts'
import { type HostParseResult, parseRegistryHost } from './host-setting.ts'
import { certificateFileSettings } from './listen-schema.ts'
import type { ReportConfigProblem } from './schema-path.ts'
import {
  enumSettingSchema,
  type FilePathSchema,
  falseAsOffSchema,
  integerSettingSchema,
  optionalSectionSchema,
} from './value-schemas.ts'

export type TransparentConfig = z.output<ReturnType<typeof transparentSectionSchema>>

/** The hosts that the mirror serves under their real names, and its listener for them. */
export function transparentSectionSchema(path: FilePathSchema) {
  const files = z.strictObject(certificateFileSettings(path))
  const error = 'expected auto, off or { certFile: FILE, keyFile: FILE }'
  return z.strictObject({
    hosts: z
      .array(hostSchema(parsePlainHost))
      .min(1, { error: 'name at least one host, or remove the section "transparent"' })
      .transform((hosts) => [...new Set(hosts)])
      .meta({
        description: 'Hosts of `origins`, `git` or `programs`, without a port or wildcard.',
        example: ['registry.terraform.io', 'registry.opentofu.org'],
      }),
    listen: optionalSectionSchema({
      host: listenHostSchema().prefault('127.0.0.1').describe('Address to listen on. The names must lead there.'),
      port: integerSettingSchema(1, 65_535).prefault(443).describe('Port to listen on. Clients connect to 443.'),
      tls: falseAsOffSchema(z.union([enumSettingSchema(['auto', 'off']), files], { error }))
        .prefault('auto')
        .meta({
          kind: '`auto`, `off` or `{ certFile, keyFile }`',
          description:
            '`auto` creates a second private CA, with name constraints for these hosts. `off` is for an ingress that terminates TLS and keeps `Host`. Replicas cannot use `auto`.',
        }),
    }).describe('The listener for these hosts.'),
  })
}

function parsePlainHost(text: string): HostParseResult {
  if (text.includes('*')) return { problem: 'a wildcard is not allowed here; list each host' }
  const parsed = parseRegistryHost(text)
  return 'host' in parsed && parsed.host.includes(':') ? { problem: 'only hosts on port 443 can be listed' } : parsed
}

interface TransparentSettings extends Partial<Record<'auth' | 'seed' | 'shared' | 'programs' | 'mode', unknown>> {
  readonly transparent?: TransparentConfig
  readonly parent?: { readonly url: string }
  readonly listen: { readonly tls: unknown }
  readonly origins: object
  readonly git: object
}

/** Reports the settings that contradict `transparent`. */
export function validateTransparentSettings(config: TransparentSettings, report: ReportConfigProblem): void {
  const { transparent, parent } = config
  if (transparent === undefined) return
  if (config.auth || Object(config.listen.tls).clientCaFile) {
    const other = config.auth ? 'auth' : 'listen.tls.clientCaFile'
    const remedy = 'run a second mirror for these names, whose parent is this one'
    report(['transparent'], `cannot be combined with ${other}, because its clients have no credentials; ${remedy}`)
  }
  if (!parent && !config.seed && config.mode !== 'sealed')
    report(['transparent'], 'needs parent, seed or "mode: sealed", or the mirror could fetch from itself')
  if (config.shared && transparent.listen.tls === 'auto')
    report(['transparent', 'listen', 'tls'], 'each replica would have its own CA; use off, or { certFile, keyFile }')
  const parentHost = URL.parse(parent?.url ?? '')?.hostname.replace(/\.$/, '')
  for (const host of transparent.hosts) {
    const isServed =
      matchConfiguredOrigin(Object.keys(config.origins), host) !== undefined ||
      Object.hasOwn(config.git, host) ||
      (config.programs && PROGRAM_SITE_HOSTS.includes(host))
    const remedy = 'add it to "origins" or "git", or add "programs: {}" for a release site'
    if (host === parentHost)
      report(['transparent', 'hosts'], `${host} is the host of parent.url, which must not lead here; remove it`)
    else if (!isServed) report(['transparent', 'hosts'], `this mirror does not serve ${host}; ${remedy}`)
  }
}
