import type { Config } from '../../config/schema.ts'
import { findOriginByHost } from '../http/requests/implicit-origin.ts'
import type { OwnHostParts } from '../operations/warm/module-walk.ts'

/** Recognizes the host names of this mirror in module calls: that of `publicUrl`, and those of in-house origins. */
export function createOwnHostParts(config: Config): OwnHostParts {
  return {
    isOwnHost: (written) => {
      const inHouse = Object.entries(config.origins).flatMap(([name, { filesystem }]) =>
        filesystem ? `https://${name}` : [],
      )
      const nameOf = (url: unknown) => URL.parse(String(url))?.hostname
      return [...inHouse, config.publicUrl].some((url) => url && nameOf(url) === nameOf(`https://${written}`))
    },
    resolveOrigin: (host) =>
      findOriginByHost(host, config.origins) ??
      (host === URL.parse(config.publicUrl ?? '')?.host ? config.defaultOrigin : host),
  }
}
