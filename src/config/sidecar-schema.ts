import { z } from 'zod'
import { mirrorUrlSchema } from './address-schemas.ts'
import type { ReportConfigProblem } from './schema-path.ts'
import type { FilePathSchema } from './value-schemas.ts'

/** The mirror from which a sidecar fetches everything. */
export function parentSectionSchema(path: FilePathSchema) {
  return z.strictObject({
    url: mirrorUrlSchema().meta({ description: "The parent's URL.", example: 'https://mirror.example.com/' }),
    caFile: path.exactOptional().meta({
      description: 'CA certificates to trust in addition to the public roots, for the parent.',
      example: './parent-ca.pem',
    }),
    tokenFile: path.exactOptional().meta({
      description: 'A file with a client token or a JWT for the parent. It is read again when it changes.',
      example: './parent-token',
    }),
  })
}

interface SidecarSettings
  extends Partial<Record<'seed' | 'seedInPlace' | 'parent' | 'clientConfigDir' | 'mode' | 'shared', unknown>> {
  readonly listen: { readonly host: string; readonly port: number; readonly tls: unknown }
}

/** Reports the settings that contradict `seed`, `parent` or `clientConfigDir`. */
export function validateSidecarSettings(config: SidecarSettings, report: ReportConfigProblem): void {
  const { host, port, tls } = config.listen
  if (config.clientConfigDir && (host !== '127.0.0.1' || port === 0 || tls !== 'off'))
    report(
      ['clientConfigDir'],
      'is for clients on this machine; set "listen: { host: 127.0.0.1, tls: off }", with a fixed port',
    )
  if (config.seedInPlace && !config.seed && !config.shared)
    report(['seedInPlace'], 'needs "seed"; set both, or neither')
  const conflicts = [
    ['seed', config.parent, 'parent, because a mirror with a seed fetches nothing; remove one of them'],
    ['seedInPlace', config.shared, 'shared, because the bucket needs every archive; remove it'],
    [
      'seed',
      config.shared,
      'shared, because each new replica would bring purged items back; set "mode: sealed" instead, and run "terramirror import" once',
    ],
    ['parent', config.mode === 'sealed', '"mode: sealed", because a sealed mirror fetches nothing; remove one of them'],
    ['parent', config.shared, 'shared, because the bucket would serve what the parent bans; remove one of them'],
  ] as const
  for (const [key, other, text] of conflicts) if (config[key] && other) report([key], `cannot be combined with ${text}`)
}
