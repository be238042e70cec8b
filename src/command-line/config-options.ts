import type { Command } from 'commander'
import { type LoadConfigOptions, loadConfig } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { collectRepeatedOption } from './text-files.ts'

export interface ConfigCliOptions {
  readonly config?: string
  readonly set: readonly string[]
}

export function addConfigCliOptions(command: Command): Command {
  return command
    .option('-c, --config <file>', 'configuration file; default: config.yaml or config.yml here, if there is one')
    .option('--set <key=value>', 'override one setting, e.g. listen.port=9443', collectRepeatedOption, [])
    .configureOutput({ outputError: (message, write) => write(suggestListenSetting(command, message)) })
}

/** Only `serve` has `--host` and `--port`. For other commands, Commander would suggest an unrelated option. */
function suggestListenSetting(command: Command, message: string): string {
  const [rejection, key] = /^error: unknown option '--(host|port)[='].*/.exec(message) ?? []
  if (key === undefined) return message
  const setting = `listen.${key}=${key.toUpperCase()}`
  const usesAdminApi = command.options.some(({ long }) => long === '--server')
  const advice = usesAdminApi ? `--server URL, or --set admin.${setting}` : `--set ${setting}`
  return `${rejection}\n(use ${advice})\n`
}

/**
 * Loads the configuration that the options name.
 * @throws MirrorError `CONFIGURATION`
 */
export function loadConfigFromOptions(
  { config: file, set }: ConfigCliOptions,
  loadOptions: Omit<LoadConfigOptions, 'file' | 'set' | 'cwd' | 'env'> = {},
): Promise<Config> {
  return loadConfig({ file, ...loadOptions, set, cwd: process.cwd(), env: process.env })
}

/** The `--set` values that change the `listen` section. */
export function listListenOverrides({ set }: ConfigCliOptions): string[] {
  return set.filter((override) => /^listen[.=]/.test(override))
}
