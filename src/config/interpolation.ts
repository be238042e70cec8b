import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { getErrnoCodeOrUnknown } from '../base/files/storage-error.ts'
import { decodeTextFileOrProblem } from '../base/files/text-file.ts'
import { percentDecode } from '../base/net/basic-auth.ts'
import { addUrlSecrets } from '../base/redaction.ts'
import type { SettingPath } from './schema-path.ts'

/** `$NAME` at the start of a value, or of a part of it: `$HOME/x`, `user:$PASSWORD`. */
const VARIABLE = /(?:^|[/:@])\$(\w+)/g

/** A value that looks as if a shell should fill it in. */
export interface UnexpandedShellVariable {
  readonly path: SettingPath
  /** The placeholder that does what was probably meant. */
  readonly placeholder: string
}

/** The settings with a URL that only the mirror requests. Clients know the others, such as `publicUrl` and `issuer`. */
export const UPSTREAM_URL_KEYS = ['providers.v1', 'modules.v1', 'networkMirror', 'url', 'endpoint', 'keysUrl']

const MAX_FILE_BYTES = 1_000_000
const PLACEHOLDER = /\$?\$\{([^}]*)(\}?)/g

export interface ConfigPlaceholderContext {
  readonly env: NodeJS.ProcessEnv
  /** Relative paths of `${file:PATH}` are resolved against it. */
  readonly directory: string
  readonly read?: (path: string) => Promise<Buffer>
  /** Called for each placeholder without a value. */
  readonly report: (path: SettingPath, problem: string) => void
}

/**
 * Replaces `${env:NAME}` and `${file:PATH}` in every string of a document of maps, lists and scalars, but not in keys.
 * A file's last line break is dropped. Inserted text is not expanded again. `$${` is a literal `${`.
 * Text that is inserted into the path or query of an upstream URL is redacted from then on.
 */
export async function interpolatePlaceholders(
  value: unknown,
  context: ConfigPlaceholderContext,
  path: SettingPath = [],
): Promise<unknown> {
  if (typeof value === 'string') return interpolateText(value, context, path)
  if (Array.isArray(value)) {
    return Promise.all(value.map((item: unknown, index) => interpolatePlaceholders(item, context, [...path, index])))
  }
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).map(
    async ([key, item]: [string, unknown]) =>
      [key, await interpolatePlaceholders(item, context, [...path, key])] as const,
  )
  return Object.fromEntries(await Promise.all(entries))
}

async function interpolateText(text: string, context: ConfigPlaceholderContext, path: SettingPath): Promise<string> {
  let result = ''
  let end = 0
  for (const match of text.matchAll(PLACEHOLDER)) {
    result += text.slice(end, match.index)
    end = match.index + match[0].length
    const [whole, name = '', close] = match
    if (whole.startsWith('$$')) result += whole.slice(1)
    else if (close === '') context.report(path, 'a placeholder is not closed; write $${ for the characters ${')
    else result += await resolvePlaceholder(name, context, path)
  }
  result += text.slice(end)
  if (end > 0 && UPSTREAM_URL_KEYS.includes(String(path.at(-1))) && URL.canParse(result)) {
    const literal = text.replaceAll(PLACEHOLDER, '\0').split(/[/?&]/).map(percentDecode)
    // A placeholder for the whole URL also supplies its ordinary directories.
    const isWord = (part: string) => text.startsWith('$') && /^(?:[a-z]{1,11}|v\d)$/.test(part)
    for (const url of [result, new URL(result).href])
      addUrlSecrets(url, (part) => !isWord(part) && !literal.includes(percentDecode(part)))
  }
  return result
}

async function resolvePlaceholder(name: string, context: ConfigPlaceholderContext, path: SettingPath): Promise<string> {
  const [, kind, argument = ''] = /^(env|file):(.+)$/s.exec(name) ?? []
  if (kind === 'env') {
    const value = context.env[argument]
    if (value === undefined) context.report(path, `environment variable ${argument} is not set`)
    if (value === '') context.report(path, `environment variable ${argument} is empty`)
    return value ?? ''
  }
  if (kind === 'file') return readPlaceholderFile(argument, context, path)
  context.report(path, `unknown placeholder; expected \${env:NAME} or \${file:PATH}, or $\${ for the characters \${`)
  return ''
}

async function readPlaceholderFile(
  name: string,
  context: ConfigPlaceholderContext,
  path: SettingPath,
): Promise<string> {
  const file = resolve(context.directory, name)
  try {
    const bytes = await (context.read?.(file) ?? readFile(file))
    const decoded = decodeTextFileOrProblem(bytes)
    if (bytes.length > MAX_FILE_BYTES) context.report(path, `file ${file} is too large for a value`)
    else if ('problem' in decoded) context.report(path, `file ${file} ${decoded.problem}`)
    else return decoded.text.replace(/\r?\n$/, '')
  } catch (error) {
    context.report(path, `file ${file} cannot be read (${getErrnoCodeOrUnknown(error)})`)
  }
  return ''
}

/**
 * Finds `$HOME` and the like, which a configuration does not expand. A name counts if it is uppercase, or if the
 * variable exists. Only an existing variable is named in the placeholder, since anything else may be a secret.
 */
export function listUnexpandedShellVariables(
  value: unknown,
  env: NodeJS.ProcessEnv,
  path: SettingPath = [],
): UnexpandedShellVariable[] {
  if (typeof value === 'string') {
    const names = Array.from(value.matchAll(VARIABLE), ([, name = '']) => name)
    const name = names.find((each) => env[each] !== undefined) ?? names.find((each) => /^[A-Z_][A-Z\d_]*$/.test(each))
    if (name === undefined) return []
    return [{ path, placeholder: `\${env:${env[name] === undefined ? 'NAME' : name}}` }]
  }
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).flatMap(([key, item]: [string, unknown]) => {
    return listUnexpandedShellVariables(item, env, [...path, Array.isArray(value) ? Number(key) : key])
  })
}
