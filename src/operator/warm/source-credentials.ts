import { TF_VAR_PREFIX } from '../../terraform/hcl/withheld-tf-var.ts'

/** Between `://` and `@`, with any interpolations. */
const WRITTEN_USER = /:\/\/(?:\$\{[^{}\n]{1,200}\}|[^\s/@"$]){1,200}@/g
/** A whole variable. The member of an object is withheld only if it reaches a source. */
const VARIABLE = /(?:\bvar\.|"TF_VAR_)([\w-]+)(?![\w.[-])/g
const GETTER_AND_SCHEME = /^(?:\w+::)?(?:[\w+]+:\/\/)?/
/** A password may have an unescaped `?`, so a query needs a path before it, and begins with a parameter. */
const ADDRESS_AND_QUERY = /^([^?/]*\/[^?]*)\?([\w.-]+=.*)$/s
/** Any other parameter may be a secret, such as `sshkey` or `aws_access_key_secret`. */
const PUBLIC_PARAMETER = /^(?:ref|depth|version|archive|checksum|region)=/
/** The user of every SSH URL at the common git hosts. */
const PUBLIC_USER = 'git@'

/**
 * Separates the parts of a module source that may be credentials, such as `user:password@` and `sshkey=KEY`, from the
 * rest. If an `@` could be either the end of a password or part of the path, it counts as the former.
 */
export function splitSourceCredentials(source: string): { credentials: string[]; rest: string } {
  const [prefix = ''] = GETTER_AND_SCHEME.exec(source) ?? []
  const url = source.slice(prefix.length)
  const [, address = url, query] = ADDRESS_AND_QUERY.exec(url) ?? []
  const user = address.slice(0, address.lastIndexOf('@') + 1)
  const users = user === '' || user === PUBLIC_USER ? [] : [user]
  const parameters = query?.split('&') ?? []
  const secretParameters = parameters.filter((each) => !PUBLIC_PARAMETER.test(each))
  const publicParameters = parameters.filter((each) => PUBLIC_PARAMETER.test(each))
  const publicAddress = users.length === 0 ? address : address.slice(user.length)
  return {
    credentials: [...users, ...secretParameters],
    rest: `${prefix}${publicAddress}?${publicParameters.join('&')}`,
  }
}

/**
 * The `TF_VAR_…` that a file writes into the user or password of any URL. A function such as `coalesce` reads that
 * value, even if the source is then another URL.
 */
export function listVariablesInUrlCredentials(text: string): string[] {
  const users = text.match(WRITTEN_USER) ?? []
  return users.flatMap((user) => Array.from(user.matchAll(VARIABLE), ([, name]) => TF_VAR_PREFIX + name))
}
