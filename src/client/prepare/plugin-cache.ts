import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../terraform/protocol/diagnostic-request.ts'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../terraform/protocol/missing-version.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { ExecSession } from '../exec/session.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { type LockFileEntry, readLockFileSnapshot } from './lock-entries.ts'
import { CURRENT_PLATFORM } from './prepare-provider.ts'
import { ProviderInstallationSources } from './provider-sources.ts'

/** Counts from the end of the client. It exceeds the time after which a mirror usually serves a stale list. */
const WAIT_LIMIT_MS = 2_000

/** A version that the mirror allows, or bans with the message `ban`. */
export type BanVerdict = LockFileEntry & { readonly ban?: string }

/**
 * OpenTofu 1.12 sends no request for a locked version that is in its plugin cache, so this queries the mirror while the
 * client runs. A miss or an outage gives no verdict. The caller disposes of the result.
 */
export async function checkPluginCache(
  init: ParsedInitCommand,
  connection: MirrorConnection | undefined,
  { session, env }: { session: ExecSession; env: NodeJS.ProcessEnv },
): Promise<(Disposable & { finish(): Promise<BanVerdict[]> }) | undefined> {
  if (!connection || init.client !== 'tofu' || !init.installsProviders || init.isUpgrade) return undefined
  const text = await readFile(env.TF_CLI_CONFIG_FILE ?? '', 'utf8').catch(() => '')
  const sources = new ProviderInstallationSources(init, text, session.settings)
  const cache = sources.findPluginCache(env)
  if (!cache) return undefined
  const { entries = [] } = await readLockFileSnapshot(join(init.directory, LOCK_FILE_NAME))
  const done = new AbortController()
  const verdicts = entries
    .filter(({ source, version }) => existsSync(join(cache, source, version, CURRENT_PLATFORM)))
    .filter(({ address }) => sources.needsMirror(address, env))
    .map((entry) => fetchVerdict(entry, connection, done.signal).catch(() => undefined))
  return {
    async finish() {
      using _limit = setTimeout(() => done.abort(), WAIT_LIMIT_MS)
      return (await Promise.all(verdicts)).filter((each) => each !== undefined)
    },
    [Symbol.dispose]: () => done.abort(),
  }
}

async function fetchVerdict(
  entry: LockFileEntry,
  connection: MirrorConnection,
  signal: AbortSignal,
): Promise<BanVerdict | undefined> {
  const query = `${encodeURI(formatProviderAddress(entry.address))}?version=${encodeURIComponent(entry.version)}`
  const headers = { [DIAGNOSTIC_REQUEST_HEADER]: '1' }
  const response = await connection.request(EXPLAIN_MISSING_VERSION_PATH + query, { headers, signal })
  const { message, fields } = await connection.readRejection(response)
  if (response.statusCode === 200) return entry
  return fields.upstreamSubcode === 'BANNED_BY_POLICY' ? { ...entry, ban: message } : undefined
}
