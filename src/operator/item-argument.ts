import { cliUsageError, parseOrThrowUsageError } from '../command-line/command-error.ts'
import { parseHostname } from '../terraform/protocol/hostname.ts'
import {
  ADDRESS_SYNTAX_BY_ITEM_KIND,
  addressIncludesHost,
  formatItemAddress,
  type ItemKind,
  parseItemAddress,
} from '../terraform/protocol/item-address.ts'

/**
 * An item as the operator names it. Without `origin`, it matches every host. The mirror validates the version and
 * platform.
 */
export interface ItemArgument {
  readonly kind: ItemKind
  readonly origin?: string
  /** The segments of the address after the host. */
  readonly path: readonly string[]
  readonly version?: string
  readonly platform?: string
}

/** Stands in for the mirror's default origin during parsing. It is not sent to the mirror. */
export const PLACEHOLDER_REGISTRY_HOST = parseHostname('registry.terraform.io')

/**
 * Parses the arguments that name one item: `hashicorp/aws`, `hashicorp/aws@5.100.0`,
 * `hashicorp/aws 5.100.0 linux_amd64` as one argument or three, or `terraform-aws-modules/vpc/aws 5.1.0` for a module.
 * Each may begin with a host.
 * @throws CommandError (usage)
 */
export function parseItemArgument(args: readonly string[]): ItemArgument {
  const text = joinItemArguments(args)
  // A URL stays whole, so that the error hides its password.
  const [address = '', version, platform, ...rest] = /:\/\/.*@/.test(text) ? [text] : text.split(/\s+/)
  if (rest.length > 0)
    throw cliUsageError(`expected ADDRESS [VERSION [PLATFORM]], but got ${rest.length + 3} arguments`)
  const item = { ...parseAddress(address), ...(version === undefined ? {} : { version }) }
  if (platform === undefined) return item
  if (!ADDRESS_SYNTAX_BY_ITEM_KIND[item.kind].hasPlatforms)
    throw cliUsageError(`${address} is a ${item.kind}, and ${item.kind}s have no platforms`)
  return { ...item, platform }
}

/** Puts a space before the version. An `@` that may end a password stays, so that messages hide the password. */
export function joinItemArguments(args: readonly string[]): string {
  return args.join(' ').replace(/^([^:@]*(?::\d+\/[^:@]*)?)@(?!\S*\/)/, '$1 ')
}

/** Formats the name as the mirror does, but without a host if none was given. */
export function formatItemArgument({ origin, path, version, platform }: ItemArgument): string {
  const address = (origin === undefined ? path : [origin, ...path]).join('/')
  return [address, version, platform].filter((word) => word !== undefined).join(' ')
}

function parseAddress(text: string): ItemArgument {
  const item = parseOrThrowUsageError(() => parseItemAddress(text, PLACEHOLDER_REGISTRY_HOST))
  const [origin = '', ...path] = formatItemAddress(item).split('/')
  return { kind: item.kind, ...(addressIncludesHost(text) && { origin }), path }
}
