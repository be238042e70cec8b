import { join } from 'node:path'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseInitCommand } from '../prepare/init-command.ts'
import { filterProvidersNeedingMirror, moduleCallToInitRequirement } from '../prepare/init-requirements.ts'
import { readLockFileSnapshot } from '../prepare/lock-entries.ts'
import { CURRENT_PLATFORM } from '../prepare/prepare-provider.ts'
import type { ExecSession } from './session.ts'
import { type TerragruntUnit, TFR_PLACEHOLDER_HOST } from './terragrunt-units.ts'
import type { ExecFailedInitRequirement } from './traffic-recorder.ts'

interface Run {
  /** The registry of `tfr:///`, if it was redirected. */
  readonly registry: Hostname | undefined
  readonly session: ExecSession
  readonly env: NodeJS.ProcessEnv
}

/**
 * Adds the sources of the units to the session's report, after Terragrunt has failed.
 * @throws plain system errors
 */
export async function recordFailedTerragruntRequirements(units: readonly TerragruntUnit[], run: Run): Promise<void> {
  const { registry = TFR_PLACEHOLDER_HOST, session } = run
  const needs: ExecFailedInitRequirement[] = []
  for (const { calls, directory } of units.filter((unit) => unit.calls.length > 0)) {
    const next = await listLockedProviders(directory, run)
    for (const { source, version, location } of calls) {
      const module = moduleCallToInitRequirement(
        { source: source.replace(TFR_PLACEHOLDER_HOST, registry), version },
        TFR_PLACEHOLDER_HOST,
      )
      if (module !== undefined) needs.push({ ...module, places: [location], next })
    }
  }
  await session.addReport({ needs })
}

/** Without its source, a unit never gets to `init`, which would report these. */
async function listLockedProviders(
  directory: string,
  { registry, session, env }: Run,
): Promise<ExecFailedInitRequirement[]> {
  const { path, entries = [] } = await readLockFileSnapshot(join(directory, LOCK_FILE_NAME))
  const client = (registry && findClientByDefaultRegistry(registry)) ?? 'tofu'
  const init = parseInitCommand(client, [client, `-chdir=${directory}`, 'init'], env)
  if (init === undefined || entries.length === 0) return []
  const locked = entries.map(({ address, version }) => ({
    address: formatProviderAddress(address),
    version,
    platform: CURRENT_PLATFORM,
    places: [path],
  }))
  return await filterProvidersNeedingMirror(locked, init, {
    session,
    env: { ...env, TF_CLI_CONFIG_FILE: session.cliConfigFile },
  })
}
