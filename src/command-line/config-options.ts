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
}

/**
 * Loads the configuration that the options name.
 * @throws MirrorError `CONFIGURATION`
 */
export function loadConfigFromOptions(
  { config: file, set }: ConfigCliOptions,
  loadOptions: Pick<LoadConfigOptions, 'only' | 'skipsFile' | 'isForServer' | 'onWarning' | 'onFile' | 'read'> = {},
): Promise<Config> {
  return loadConfig({ file, ...loadOptions, set, cwd: process.cwd(), env: process.env })
}
