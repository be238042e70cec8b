import type { ItemScope } from '../../terraform/protocol/item-address.ts'
import { assertItemVersion } from '../../terraform/protocol/item-address.ts'
import { parseModuleAddress } from '../../terraform/protocol/module-address.ts'
import { parsePlatform } from '../../terraform/protocol/platform.ts'
import { parseProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { assertVersion } from '../../terraform/protocol/version.ts'

/** The scope of a path below `/packages`. @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT` */
export function packageScope(path: {
  origin: string
  namespace: string
  type: string
  version?: string
  platform?: string
}): ItemScope {
  const { origin: hostname, namespace, type, version, platform } = path
  return {
    kind: 'provider',
    address: parseProviderAddress({ hostname, namespace, type }),
    ...(version === undefined ? {} : { version: assertVersion(version) }),
    ...(platform === undefined ? {} : { platform: parsePlatform(platform) }),
  }
}

/** The scope of a path below `/modules`. @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT` */
export function moduleScope(path: {
  origin: string
  namespace: string
  name: string
  system: string
  version?: string
}): ItemScope {
  const { origin: hostname, namespace, name, system: targetSystem, version } = path
  return {
    kind: 'module',
    address: parseModuleAddress({ hostname, namespace, name, targetSystem }),
    ...(version === undefined ? {} : { version: assertItemVersion('module', version) }),
  }
}
