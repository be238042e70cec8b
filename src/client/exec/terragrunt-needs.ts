import { join } from 'node:path'
import { LOCK_FILE } from '../../terraform/hcl/lock-file.ts'
import { clientOfRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseInitCommand } from '../prepare/init-command.ts'
import { findModule, keepMirrored } from '../prepare/init-needs.ts'
import { openLockFile } from '../prepare/lock-entries.ts'
import { PLATFORM } from '../prepare/prepare-provider.ts'
import type { Session } from './session.ts'
import { NO_HOST, type TerragruntUnit } from './terragrunt-units.ts'
import type { Need } from './traffic.ts'

interface Run {
  /** The registry of `tfr:///`, if it was redirected. */
  readonly registry: Hostname | undefined
  readonly session: Session
  readonly env: NodeJS.ProcessEnv
}

/** Reports the sources of the units after Terragrunt has failed. @throws plain system errors */
export async function reportUnitNeeds(units: readonly TerragruntUnit[], run: Run): Promise<void> {
  const { registry = NO_HOST, session } = run
  const needs: Need[] = []
  for (const { calls, directory } of units.filter((unit) => unit.calls.length > 0)) {
    const next = await listLockedProviders(directory, run)
    for (const { source, version, location } of calls) {
      const module = findModule({ source: source.replace(NO_HOST, registry), version }, NO_HOST)
      if (module !== undefined) needs.push({ ...module, places: [location], next })
    }
  }
  await session.addReport({ needs })
}

/** Without its source, a unit never gets to `init`, which would report these. */
async function listLockedProviders(directory: string, { registry, session, env }: Run): Promise<Need[]> {
  const { path, entries = [] } = await openLockFile(join(directory, LOCK_FILE))
  const client = (registry && clientOfRegistry(registry)) ?? 'tofu'
  const init = parseInitCommand(client, [client, `-chdir=${directory}`, 'init'], env)
  if (init === undefined || entries.length === 0) return []
  const locked = entries.map(({ address, version }) => ({
    address: formatProviderAddress(address),
    version,
    platform: PLATFORM,
    places: [path],
  }))
  return await keepMirrored(locked, init, { session, env: { ...env, TF_CLI_CONFIG_FILE: session.cliConfigFile } })
}
