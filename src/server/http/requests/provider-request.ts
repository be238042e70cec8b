import type { Context } from 'hono'
import { MirrorError } from '../../../base/errors.ts'
import { formatPlatform, parsePlatform } from '../../../terraform/protocol/platform.ts'
import { findProgramAt } from '../../../terraform/protocol/programs.ts'
import {
  formatProviderAddress,
  type ProviderAddress,
  parseProviderAddress,
} from '../../../terraform/protocol/provider-address.ts'
import { assertVersion } from '../../../terraform/protocol/versions/version.ts'
import type { PackageId } from '../../cache/item-name.ts'
import type { Delivery } from '../../mirror/providers/archive-download.ts'
import type { Providers } from '../../mirror/providers/providers.ts'
import { exchangeOf, type HttpEnv } from './exchange.ts'

export interface ProviderRouteParts {
  readonly providers: Providers
  /** This mirror's name in the hop header. */
  readonly instanceId: string
  readonly delivery: Delivery
}

/*
 * What the path of a request names, by the parameters of its route. Each part is logged as soon as it is parsed, so only
 * valid parts are.
 */

/** The provider. @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`; `ORIGIN_NOT_ALLOWED` for a program */
export function providerAddressOf(context: Context<HttpEnv>): ProviderAddress {
  const { hostname = '', namespace = '', type = '' } = parametersOf(context)
  const address = parseProviderAddress({ hostname, namespace, type })
  if (findProgramAt(address.hostname)) {
    const message = `${address.hostname} is not a provider registry; programs are served below /releases/`
    throw new MirrorError('ORIGIN_NOT_ALLOWED', message, { hostname: address.hostname })
  }
  exchangeOf(context.env.incoming).fields.provider = formatProviderAddress(address)
  return address
}

/**
 * The release. On the route of a document, `:version` ends with `extension`, which is no part of the version; elsewhere
 * a version may itself end with `.json`.
 * @throws MirrorError as `providerAddressOf`
 */
export function releaseIdOf(context: Context<HttpEnv>, extension = ''): Pick<PackageId, 'address' | 'version'> {
  const address = providerAddressOf(context)
  const { version: text = '' } = parametersOf(context)
  const version = assertVersion(text.slice(0, text.length - extension.length))
  exchangeOf(context.env.incoming).fields.version = version
  return { address, version }
}

/** The package; its platform is `:platform` or `:os` and `:arch`. @throws MirrorError as `providerAddressOf` */
export function packageIdOf(context: Context<HttpEnv>): PackageId {
  const release = releaseIdOf(context)
  const { os, arch, platform: text = `${os}_${arch}` } = parametersOf(context)
  const platform = parsePlatform(text)
  exchangeOf(context.env.incoming).fields.platform = formatPlatform(platform)
  return { ...release, platform }
}

function parametersOf(context: Context<HttpEnv>): Readonly<Record<string, string | undefined>> {
  return context.req.param()
}
